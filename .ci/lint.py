"""Lints the lines of the working tree that are new or changed: lint.py LAST-RELEASE

In CI, those are the lines since each check began. Elsewhere they are the lines since the upstream branch, or else since
the last release, and only the linters of the changed files are needed.

Go goes through gofmt and .ci/forms, and has at most 120 columns. Python goes through flake8, the examples also through
mypy, scripts through shellcheck, Node's modules through ESLint, and Java through javac's lint. What these tools say
about older lines is dropped, so that nobody has to rewrite a file to change one line. If a client in sdk has changed,
all of its source is type-checked strictly.
"""

import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

BASE = "35f0dff"  # Release 2, the last commit without these checks.
FORMS_BASE = "d5e7e6d7"  # Release 9, the last commit without the newest check of .ci/forms.
COLUMNS = 120
TAB = 4


def git(*args: str) -> str:
    return subprocess.check_output(["git", "-c", "core.quotePath=false", *args], text=True, errors="replace")


def read(path: str) -> list[str]:
    return Path(path).read_text(encoding="utf-8", errors="replace").split("\n")


def changed_lines(base: str) -> dict[str, set[int]]:
    """Returns the numbers of the changed lines by file. A line that was only moved or aligned is not among them."""
    if subprocess.run(["git", "cat-file", "-e", base + "^{commit}"], capture_output=True).returncode != 0:
        sys.exit(f"Commit {base} is not in this clone. 'git fetch --unshallow' fetches the whole history.")
    changed: dict[str, set[int]] = {}
    diff = git("diff", "--no-color", "--no-ext-diff", "--no-prefix", "-U0", "-w", "-M", "-l0", base, "--")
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


def unformatted(paths: list[str]) -> list[str]:
    if not paths:
        return []
    done = subprocess.run(["gofmt", "-l", *paths], capture_output=True, text=True)
    if done.returncode != 0:
        sys.exit(f"gofmt failed:\n{done.stderr}")
    return [f"{path}: not formatted by gofmt" for path in done.stdout.splitlines()]


def on_changed_lines(found: list[str], changed: dict[str, set[int]]) -> list[str]:
    places = ((line, *line.split(":", 2)[:2]) for line in found)
    return [line for line, path, number in places if int(number) in changed.get(os.path.relpath(path), ())]


def lint(changed: dict[str, set[int]]) -> list[str]:
    python = [path for path in changed if path.endswith(".py")]
    examples = [path for path in python if path.startswith("examples/")]
    scripts = [path for path in changed if is_script(path)]
    node = [path for path in changed if path.endswith(".mjs") or re.fullmatch(r"sdk/.*\.c?js", path)]
    java = [path for path in changed if path.endswith(".java")]
    typed_python = ["sdk/python/lockstep_kms"] if any(path.startswith("sdk/python/") for path in changed) else []
    entries = ["sdk/javascript/client.js", "sdk/javascript/client.cjs"]
    typed_node = entries if any(path.startswith("sdk/javascript/") for path in changed) else []

    linters = {"flake8": python, "mypy": examples + typed_python, "shellcheck": scripts, "eslint": node,
               "tsc": typed_node, "javac": java}
    if subprocess.run(["bash", ".ci/packages", *(name for name, paths in linters.items() if paths)]).returncode != 0:
        sys.exit(1)

    found = [line for path in go_files(changed) for line in long_lines(path)]
    found += findings(["flake8", f"--max-line-length={COLUMNS}"], python)
    os.environ["MYPYPATH"] = "sdk/python"
    found += findings(["mypy", "--check-untyped-defs", "--ignore-missing-imports", "--cache-dir=/dev/null"], examples)
    found += findings(["shellcheck", "--external-sources", "--format=gcc"], scripts)
    os.environ.setdefault("NODE_PATH", "/usr/share/nodejs")  # Only Debian's own Node looks there for ESLint's modules.
    found += findings(["eslint", "--no-eslintrc", "--config=.ci/eslint.json", "--format=unix"], node)
    with tempfile.TemporaryDirectory() as classes:
        found += findings(["javac", "-Xlint:all", "--release", "17", "-d", classes], java)

    untyped = findings(["mypy", "--strict", "--python-version=3.10", "--cache-dir=/dev/null"], typed_python)
    return on_changed_lines(found, changed) + untyped + javascript_type_errors(typed_node)


def javascript_type_errors(paths: list[str]) -> list[str]:
    if not paths:
        return []
    types = subprocess.run(["bash", ".ci/node-types"], stdout=subprocess.PIPE, text=True)
    if types.returncode != 0:
        sys.exit(1)
    options = "--noEmit --allowJs --checkJs --strict --target es2022 --lib es2022 --module node16 --types node".split()
    command = ["tsc", *options, "--typeRoots", types.stdout.strip(), *paths]
    done = subprocess.run(command, capture_output=True, text=True)

    # Node's own declarations import a package that Debian ships separately, so that one error is dropped.
    lines = (done.stdout + done.stderr).splitlines()
    return [line for line in lines if not re.search(r"/@types/node/.*error TS2307", line)]


def go_files(paths: Iterable[str]) -> list[str]:
    return [path for path in paths if path.endswith(".go")]


def main() -> int:
    if os.environ.get("CI") == "true":
        changed = changed_lines(BASE)
        recent = changed_lines(FORMS_BASE)
        formatted = git("ls-files", "--cached", "--others", "--exclude-standard").splitlines()
    else:
        upstream = subprocess.run(["git", "merge-base", "HEAD", "@{upstream}"], capture_output=True, text=True)
        base = upstream.stdout.strip() or sys.argv[1]
        changed = recent = changed_lines(base)
        formatted = list({*changed, *git("diff", "--name-only", base).splitlines()})  # also if only spaces differ

    found = unformatted([path for path in go_files(formatted) if os.path.isfile(path)]) + lint(changed)
    found += on_changed_lines(findings(["go", "run", "./.ci/forms"], go_files(recent)), recent)
    for line in found:
        print(line)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
