"""Packs a directory as a wheel, and prints its path.

  build_wheel.py DIRECTORY VERSION PLATFORM_TAGS COMPRESSION_LEVEL OUTPUT LICENCE_FILE...

A build backend would have to be downloaded first.
"""

import base64
import hashlib
import os
import sys
import tomllib
import zipfile
from pathlib import Path

directory, version, platforms, level, output, *licences = sys.argv[1:]
project = tomllib.loads(Path(__file__).with_name("pyproject.toml").read_text())["project"]
name = f"{project['name']}-{version}"
record = f"{name}.dist-info/RECORD"
metadata = {
    "METADATA": [
        "Metadata-Version: 2.4",
        f"Name: {project['name']}",
        f"Version: {version}",
        f"Summary: {project['description']}",
        f"License-Expression: {project['license']}",
        *(f"License-File: {Path(it).name}" for it in licences),
        f"Requires-Python: {project['requires-python']}",
        *(f"Classifier: {it}" for it in project["classifiers"]),
    ],
    "WHEEL": ["Wheel-Version: 1.0", "Root-Is-Purelib: false", *(f"Tag: py3-none-{it}" for it in platforms.split("."))],
    "entry_points.txt": [
        "[console_scripts]",
        *map(" = ".join, project["scripts"].items()),
        "[pytest11]",
        *map(" = ".join, project["entry-points"]["pytest11"].items()),
    ],
}
files = {str(it.relative_to(directory)): it.read_bytes() for it in sorted(Path(directory).rglob("*")) if it.is_file()}
files |= {f"{name}.dist-info/{file}": "\n".join([*lines, ""]).encode() for file, lines in metadata.items()}
files |= {f"{name}.dist-info/licenses/{it.name}": it.read_bytes() for it in map(Path, licences)}
hashes = {file: base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode() for file, data in files.items()}
rows = [f"{file},sha256={hashes[file].rstrip('=')},{len(data)}\n" for file, data in files.items()]
files[record] = "".join([*rows, f"{record},,\n"]).encode()

path = Path(output, f"{name}-py3-none-{platforms}.whl")
with zipfile.ZipFile(path, "w") as wheel:
    for file, data in files.items():
        entry = zipfile.ZipInfo(file)
        entry.external_attr = (0o100755 if os.access(Path(directory, file), os.X_OK) else 0o100644) << 16
        wheel.writestr(entry, data, zipfile.ZIP_DEFLATED, int(level))
print(path)
