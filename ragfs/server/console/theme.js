// Sets the theme before the first paint: the user's choice, or else the system's. Fires "themechange" on the window.
{
  const systemIsDark = matchMedia("(prefers-color-scheme: dark)");
  const systemTheme = () => (systemIsDark.matches ? "dark" : "light");
  const apply = () => {
    document.documentElement.dataset.theme = localStorage.getItem("ragfs.theme") ?? systemTheme();
    dispatchEvent(new Event("themechange"));
  };
  const toggle = () => {
    const theme = document.documentElement.dataset.theme === "dark" ? "light" : "dark";
    if (theme === systemTheme()) localStorage.removeItem("ragfs.theme");
    else localStorage.setItem("ragfs.theme", theme);
    apply();
  };
  systemIsDark.addEventListener("change", apply);
  addEventListener("DOMContentLoaded", () => document.getElementById("theme").addEventListener("click", toggle));
  apply();
}
