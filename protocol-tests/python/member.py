"""Prints the events of a consumer group member. The members of all client libraries print the same lines, each after
the time in microseconds:

assigned P,P    the member may read these partitions in addition to those it has
revoked P,P     the member no longer reads these, printed before another member may get them
got P OFFSET VALUE
committed P OFFSET
note ...

A line on standard input stops the member.
"""

import os
import sys
import threading
import time

SESSION_TIMEOUT_MS = int(os.environ["SESSION_TIMEOUT_MS"])


def subscribe_kafka_python(consumer, topic, listener):
    """Subscribes to an existing topic and waits for its metadata, which avoids a bug of kafka-python 3.0.13.

    A group leader that has assigned partitions without that metadata joins again when it arrives. If a poll times out
    during this rebalance, later polls find no reason to join and never complete it, with Apache Kafka as well.
    """
    consumer.subscribe([topic], listener=listener)
    topics = consumer.topics()
    assert topic in topics, topics


class EventPrinter:
    def __init__(self):
        self._stop = threading.Event()
        # `print` writes a line in pieces, and the members of a script may share its output.
        self._lock = threading.Lock()
        threading.Thread(target=self._wait_for_input, daemon=True).start()

    def _wait_for_input(self):
        sys.stdin.readline()
        self._stop.set()

    def is_running(self):
        return not self._stop.is_set()

    def _print(self, *words):
        with self._lock:
            print(time.time_ns() // 1000, *words, flush=True)

    def assigned(self, partitions):
        self._print("assigned", self._list(partitions))

    def revoked(self, partitions):
        self._print("revoked", self._list(partitions))

    @staticmethod
    def _list(partitions):
        return ",".join(str(partition) for partition in sorted(partitions))

    def got(self, partition, offset, value):
        self._print("got", partition, offset, value.decode())

    def committed(self, partition, offset):
        self._print("committed", partition, offset)

    def member_event(self, member, *words):
        self._print(member, *words)

    def note(self, text):
        self._print("note", text)
