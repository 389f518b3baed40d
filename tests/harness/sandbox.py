"""Restricts the current process as a container would: a real seccomp filter, and an unprivileged user.

As a program: sandbox.py RESTRICTION... -- COMMAND...
A restriction is `nobody`, or CALL=ERRNO such as `openat2=ENOSYS`.
"""

import errno
import fcntl
import os
import sys

NOBODY = 65534


def deny(rules, call: str, action) -> None:
    """Adds a rule for a system call, or for one of the features that are only an argument of a call."""
    import seccomp

    if call == "O_DIRECT":
        rules.add_rule(action, "openat", seccomp.Arg(2, seccomp.MASKED_EQ, os.O_DIRECT, os.O_DIRECT))
    elif call == "OFD_LOCKS":
        for command in (fcntl.F_OFD_GETLK, fcntl.F_OFD_SETLK):
            rules.add_rule(action, "fcntl", seccomp.Arg(1, seccomp.EQ, command))
    elif call == "RENAME_FLAGS":
        rules.add_rule(action, "renameat2", seccomp.Arg(4, seccomp.NE, 0))
    else:
        rules.add_rule(action, call)


def restrict(restrictions: list[str]) -> None:
    denied = [text.split("=") for text in restrictions if text != "nobody"]
    if denied:
        import seccomp

        rules = seccomp.SyscallFilter(seccomp.ALLOW)
        for call, error in denied:
            deny(rules, call, seccomp.ERRNO(getattr(errno, error)))
        rules.load()
    if "nobody" in restrictions:
        os.setgroups([])
        os.setgid(NOBODY)
        os.setuid(NOBODY)


def prefix(*restrictions: str) -> list[str]:
    """Returns the words to put in front of a command."""
    return [sys.executable, "-B", __file__, *restrictions, "--"] if restrictions else []


if __name__ == "__main__":
    split = sys.argv.index("--")
    program = os.open(sys.argv[split + 1], os.O_RDONLY)  # nobody may be unable to reach the build directory
    restrict(sys.argv[1:split])
    os.execve(program, sys.argv[split + 1 :], os.environ)
