"""Lints the lines of the working tree that are new or changed since these checks began.

Go lines have at most 120 columns. Python goes through flake8, the examples also through mypy, scripts through
shellcheck, Node's modules through ESLint, and Java through javac's lint. What these tools say about older lines is
dropped, so that nobody has to rewrite a file to change one line.
"""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

BASE = "35f0dff"  # Release 2, the last commit without these checks.
COLUMNS = 120
TAB = 4


def git(*args: str) -> str:
    return subprocess.check_output(["git", "-c", "core.quotePath=false", *args], text=True, errors="replace")


def read(path: str) -> list[str]:
    return Path(path).read_text(encoding="utf-8", errors="replace").split("\n")


def changed_lines() -> dict[str, set[int]]:
    """Returns the numbers of the changed lines by file. A line that was only moved or aligned is not among them."""
    changed: dict[str, set[int]] = {}
    diff = git("diff", "--no-color", "--no-ext-diff", "--no-prefix", "-U0", "-w", "-M", "-l0", BASE, "--")
    for patch in re.split(r"^diff --git ", diff, flags=re.M):
        name = re.search(r"^\+\+\+ ([^\t\n]+)", patch, re.M)
        if name and name[1] != "/dev/null":
            hunks = re.findall(r"^@@ \S+ \+(\d+)(?:,(\d+))? @@", patch, re.M)
            changed[name[1]] = {int(first) + i for first, count in hunks for i in range(int(count or 1))}
    for path in git("ls-files", "--others", "--exclude-standard").splitlines():
        if os.path.isfile(path):
            changed[path] = set(range(1, len(read(path)) + 1))
    moved = {"".join(line[1:].split()) for line in diff.split("\n") if line.startswith("-")} - {""}
    return {
        path: {n for n, line in enumerate(read(path), 1) if n in numbers and "".join(line.split()) not in moved}
        for path, numbers in changed.items()
        if os.path.isfile(path)
    }


def long_lines(path: str) -> list[str]:
    lines = read(path)
    if any(re.fullmatch(r"// Code generated .* DO NOT EDIT\.", line) for line in lines):
        return []
    widths = enumerate((len(line.expandtabs(TAB)) for line in lines), 1)
    return [f"{path}:{n}: {width} columns, at most {COLUMNS} are allowed" for n, width in widths if width > COLUMNS]


def findings(command: list[str], paths: list[str]) -> list[str]:
    """Runs a linter and returns its lines of the form 'file:line: text'. A linter that breaks ends the program."""
    if not paths:
        return []
    done = subprocess.run(command + paths, capture_output=True, text=True)
    found = [line for line in (done.stdout + done.stderr).splitlines() if re.match(r"[^:]+:\d+:", line)]
    if done.returncode > 1 or (done.returncode != 0 and not found):
        sys.exit(f"{command[0]} failed:\n{done.stdout}{done.stderr}")
    return found


def is_script(path: str) -> bool:
    return path.endswith(".sh") or bool(re.match(r"#(!| shellcheck ).*\b(ba)?sh\b", read(path)[0]))


def main() -> int:
    if subprocess.run(["git", "cat-file", "-e", BASE + "^{commit}"], capture_output=True).returncode != 0:
        sys.exit(f"Commit {BASE} is not in this clone. 'git fetch --unshallow' fetches the whole history.")
    changed = changed_lines()
    python = [path for path in changed if path.endswith(".py")]
    examples = [path for path in python if path.startswith("examples/")]
    scripts = [path for path in changed if is_script(path)]
    node = [path for path in changed if path.endswith(".mjs")]
    java = [path for path in changed if path.endswith(".java")]

    found = [line for path in changed if path.endswith(".go") for line in long_lines(path)]
    found += findings(["flake8", f"--max-line-length={COLUMNS}"], python)
    found += findings(["mypy", "--check-untyped-defs", "--ignore-missing-imports", "--cache-dir=/dev/null"], examples)
    found += findings(["shellcheck", "--external-sources", "--format=gcc"], scripts)
    os.environ.setdefault("NODE_PATH", "/usr/share/nodejs")  # Only Debian's own Node looks there for ESLint's modules.
    found += findings(["eslint", "--no-eslintrc", "--config=.ci/eslint.json", "--format=unix"], node)
    with tempfile.TemporaryDirectory() as classes:
        found += findings(["javac", "-Xlint:all", "--release", "17", "-d", classes], java)

    status = 0
    for line in found:
        path, number, _ = line.split(":", 2)
        if int(number) in changed.get(os.path.relpath(path), ()):
            print(line)
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
