"""The command `barnabas`, which runs the binary of this package."""

import os
import sys
from pathlib import Path

from ._errors import BarnabasError
from ._process import find_binary


def main() -> None:
    # Without a binary of its own, the package takes one from the PATH, where it must not find this script again.
    os.environ["PATH"] = os.pathsep.join(it for it in os.get_exec_path() if not _has_this_script(it))
    try:
        binary = find_binary()
        os.execvp(binary, [binary, *sys.argv[1:]])
    except (BarnabasError, OSError) as failure:
        sys.exit(f"barnabas: {failure}")


def _has_this_script(directory: str) -> bool:
    return Path(directory, "barnabas").resolve() == Path(sys.argv[0]).resolve()


if __name__ == "__main__":
    main()
