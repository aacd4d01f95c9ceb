"""A temporary Git repository with copies of the scripts under test."""

import os
import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


class Checkout:
    def __init__(self, path: Path, *copied: str) -> None:
        self.path = path
        self.environment = {"PATH": f"{path}/bin:{os.environ['PATH']}", "HOME": str(path / "target")}
        (path / "target").mkdir()
        self.write(".gitignore", "/target")
        for name in copied:
            (path / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, path / name)
        self.run("git init && git config user.name Test && git config user.email test@example.com")

    def write(self, name: str, text: str) -> None:
        path = self.path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text + "\n")

    def script(self, name: str, commands: str) -> None:
        self.write(name, f"#!/usr/bin/env bash\n{commands}")
        (self.path / name).chmod(0o755)

    def run(self, command: str, status: int = 0) -> str:
        """Returns the output of a shell command, which must exit with that status."""
        result = subprocess.run(["bash", "-ec", command], cwd=self.path, env=self.environment, capture_output=True, text=True, check=False)
        assert result.returncode == status, result.stdout + result.stderr
        return result.stdout + result.stderr
