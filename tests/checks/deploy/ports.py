"""Prints the first of COUNT consecutive free ports, below those that the system hands out. Usage: ports.py COUNT"""

import random
import socket
import sys


def is_free(port):
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


candidates = random.sample(range(10_000, 15_000), 100)
print(next(first for first in candidates if all(map(is_free, range(first, first + int(sys.argv[1]))))))
