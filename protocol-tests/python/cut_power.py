"""Lets nothing more of a mounted ext4 or XFS image reach its device, not even the journal.

cut_power.py MOUNT_POINT IMAGE prints `ready`, and acts when it reads a line. So its own start does not delay the cut.
"""

import fcntl
import os
import struct
import sys
from pathlib import Path

# XFS has the same numbers, as XFS_IOC_GOINGDOWN and XFS_FSOP_GOING_FLAGS_NOLOGFLUSH.
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2


def cut_power(mount_point: str, image: str) -> None:
    descriptor = os.open(mount_point, os.O_RDONLY | os.O_DIRECTORY)
    device = os.fstat(descriptor).st_dev
    # The same call would stop any other file system of this machine, too.
    backing_file = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
    if not Path(backing_file.read_text().strip()).samefile(image):
        sys.exit(f"{image} is not mounted at {mount_point}")
    print("ready", flush=True)
    if sys.stdin.readline():
        fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))


cut_power(sys.argv[1], sys.argv[2])
