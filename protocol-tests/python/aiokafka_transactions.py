"""Commits each record that it reads in a transaction, and ends at an error. Arguments: BOOTSTRAP TOPIC GROUP."""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.errors import KafkaError


async def main(bootstrap: str, topic: str, group: str) -> None:
    consumer = AIOKafkaConsumer(
        topic,
        bootstrap_servers=bootstrap,
        group_id=group,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        session_timeout_ms=60_000,
    )
    async with AIOKafkaProducer(bootstrap_servers=bootstrap, transactional_id=group) as producer, consumer:
        async for record in consumer:
            offsets = {TopicPartition(topic, record.partition): record.offset + 1}
            async with producer.transaction():
                await producer.send_offsets_to_transaction(offsets, group)
            print("committed", record.value.decode(), flush=True)


try:
    asyncio.run(main(*sys.argv[1:]))
except KafkaError as error:
    print("failed", type(error.__cause__).__name__, flush=True)
