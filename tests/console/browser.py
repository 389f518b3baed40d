"""Headless Chromium for the console's tests. Every lookup waits, because pages fill in asynchronously."""

import contextlib
import os
import shutil
import tempfile
from pathlib import Path

from harness.support import reserved_port, wait_until

TIMEOUT_S = 120
FLAGS = (
    "--headless=new",
    "--window-size=1280,800",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-quic",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)
# WebDriver's codes for keys.
TAB, ENTER, HOME, LEFT, RIGHT, DOWN = "\ue004", "\ue007", "\ue011", "\ue012", "\ue014", "\ue015"


def program(name: str) -> str:
    path = shutil.which(name)
    assert path, f"{name} is missing; run scripts/install_packages.sh integration"
    return path


@contextlib.contextmanager
def chromium():
    """Yields a Browser with a private profile."""
    # Imported here, because the tests are also collected where only the packages of ./test are installed.
    from selenium import webdriver
    from selenium.webdriver.chrome.service import Service

    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home, reserved_port() as port:
        downloads = Path(home, "downloads")
        downloads.mkdir()
        options = webdriver.ChromeOptions()
        options.binary_location = program("chromium")
        for flag in (*FLAGS, f"--user-data-dir={home}/profile", *(["--no-sandbox"] if os.geteuid() == 0 else [])):
            options.add_argument(flag)
        options.add_experimental_option("prefs", {"download.default_directory": str(downloads)})
        options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
        options.ignore_local_proxy_environment_variables()
        service = Service(program("chromedriver"), port=port, env={**os.environ, "HOME": home})
        with webdriver.Chrome(service=service, options=options) as driver:
            driver.set_script_timeout(TIMEOUT_S)
            yield Browser(driver, downloads)


class Browser:
    def __init__(self, driver, downloads: Path):
        self.driver = driver
        self.downloads = downloads

    def evaluate(self, expression: str, *arguments):
        return self.driver.execute_script(f"return {expression}", *arguments)

    def wait(self, condition, what: str) -> None:
        assert wait_until(condition, TIMEOUT_S), f"no {what} at {self.driver.current_url}:\n{self.texts('main')}"

    def texts(self, selector: str) -> list[str]:
        """Returns the visible text of each matching element, without waiting."""
        return self.evaluate("[...document.querySelectorAll(arguments[0])].map((each) => each.innerText)", selector)

    def see(self, selector: str, *parts: str) -> None:
        """Waits for a matching element that contains all parts."""
        self.wait(
            lambda: any(all(part in text for part in parts) for text in self.texts(selector)),
            f"{selector} with {parts}",
        )

    def click(self, selector: str, text: str = "") -> None:
        """Waits for a matching element with this text and clicks it, in one step, because pages replace elements."""
        script = """[...document.querySelectorAll(arguments[0])]
                    .some((each) => each.innerText.includes(arguments[1]) && !each.click())"""
        self.wait(lambda: self.evaluate(script, selector, text), f"{selector} with {text!r}")

    def type(self, keys: str) -> None:
        """Sends key presses to the element that has the focus."""
        from selenium.webdriver import ActionChains

        ActionChains(self.driver, duration=0).send_keys(keys).perform()

    def errors(self) -> list[str]:
        """Returns the uncaught exceptions and policy violations since the last call."""
        return [entry["message"] for entry in self.driver.get_log("browser") if entry["source"] != "network"]
