"""Tests of the detectors: each must flag small bad examples and accept good ones."""

import re

import banned
import layers
import source


def test_detects_banned_words():
    bad = [
        "std::mutex m;",
        "auto* p = new Foo();",
        "throw 1;",
        'printf("x");',
        "std::cout << 1;",
        "using namespace std;",
        "std::this_thread::sleep_for(1ms);",
        "TEST(A, DISABLED_B)",
        "GTEST_SKIP();",
        "sleep_interruptibly(t);",
        "OneShotEvent().wait_until(t);",
        "::poll(nullptr, 0, 1);",
        "OneShotEvent e; wait_interruptibly(e, t);",
        "CondVar c; c.wait_until(m, t);",
    ]
    good = [
        "MutexLock lock(mutex);",
        "int renew = 1;",
        "rethrow();",
        "fmt::print(x);",
        "using namespace std::literals;",
        "std::unique_ptr<A>(new A(b))",
        "std::unique_ptr<A> a(new A);",
        'GTEST_SKIP() << "no disk";',
        "asleep();",
        "cond.new_value = 1;",
        "::poll(&fd, 1, 1);",
        "OneShotEvent e; start([&] { e.set(); }); e.wait_until(t);",
        "OneShotEvent e; start(e); e.wait_until(t);",
    ]
    for line in bad:
        assert any(re.search(word, line) and re.search(pattern, line) for word, pattern, *_ in banned.BANNED), line
    for line in good:
        code = banned.OWNED_NEW.sub("", line)
        hits = [pattern for _, pattern, *_ in banned.BANNED if re.search(pattern, code)]
        assert hits == [], line


def test_detects_wrong_includes():
    wrong = [
        ("ragfs/base/a.cc", "ragfs/fs/b.h"),
        ("ragfs/store/a.h", "ragfs/cache/b.h"),
        ("ragfs/cache/a.cc", "ragfs/providers/embedded/b.h"),
        ("ragfs/cache/a.cc", "ragfs/backends/mem/b.h"),
        ("ragfs/backends/mem/a.cc", "ragfs/backends/local/b.h"),
        ("ragfs/providers/redis/a.cc", "ragfs/store/b.h"),
        ("ragfs/config/a.cc", "ragfs/cli/b.h"),
        ("ragfs/cli/a.cc", "tests/support/scripted/b.h"),
        ("ragfs/config/a.cc", "ragfs/runtime/b.h"),
        ("ragfs/clients/s3/a.cc", "ragfs/clients/redis/b.h"),
        ("ragfs/locks/a.cc", "ragfs/clients/redis/b.h"),
        ("include/ragfs/a.h", "ragfs/base/b.h"),
        ("plugins/example/a.cc", "include/ragfs/error.h"),
        ("ragfs/runtime/a.cc", "openviking/client/b.h"),
        ("openviking/client/a.cc", "python/b.h"),
        ("python/a.cc", "tools/stress/b.h"),
    ]
    right = [
        ("ragfs/cache/a.cc", "ragfs/fs/b.h"),
        ("ragfs/cache/a_test.cc", "ragfs/backends/mem/b.h"),
        ("ragfs/providers/embedded/a.cc", "ragfs/store/memory/b.h"),
        ("ragfs/store/disk/a.cc", "ragfs/store/b.h"),
        ("ragfs/cli/a.cc", "ragfs/config/b.h"),
        ("ragfs/cli/a.cc", "ragfs/server/b.h"),
        ("ragfs/base/a.cc", "include/ragfs/error.h"),
        ("ragfs/base/a_test.cc", "tests/support/b.h"),
        ("ragfs/locks/redis/a.cc", "ragfs/clients/redis/b.h"),
        ("python/a.cc", "openviking/client/b.h"),
    ]
    for name, included in wrong:
        assert not layers.allowed(name, included), f"{name} must not include {included}"
    for name, included in right:
        assert layers.allowed(name, included), f"{name} may include {included}"


def test_detects_file_local_names():
    example = """namespace {
constexpr int kLimit = 1;
struct Slot {
  int member() const;
};
Result<void> helper(int value) {}
}  // namespace
void exported() {}
"""
    assert source.file_local_names(example) == {"kLimit", "Slot", "helper"}


def test_blanks_comments_and_strings():
    example = (
        'int a = 10\'000; // throw\nauto s = "throw \\" x"; /* new\n Foo */ auto r = R"x(throw")x"; char c = \'"\';\n'
    )
    blanked = re.sub(r"[^\n]", "", example)
    text = source.strip(example)
    assert len(text) == len(example), "length"
    assert re.sub(r"[^\n]", "", text) == blanked, "line ends"
    assert "throw" not in text and "Foo" not in text and "char c" in text, f"only code must remain: {text!r}"
