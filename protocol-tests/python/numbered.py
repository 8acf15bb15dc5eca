"""Records that contain their number and in which a changed byte can be detected."""

PARTITIONS = 2


def value(topic, partition, number):
    head = f"{topic} {partition} {number} "
    return (head + head[::-1] * (number * 7 % 40)).encode()


def number_of(topic, partition, got):
    """Returns the number in a record, or -1 if the record is not the expected one."""
    words = (got or b"").split(b" ")
    try:
        number = int(words[2])
    except IndexError, ValueError:
        return -1
    return number if got == value(topic, partition, number) else -1
