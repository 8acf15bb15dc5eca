const { Kafka, Partitioners, logLevel } = require("kafkajs");

async function main() {
  const kafka = new Kafka({ brokers: ["localhost:9092"], logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  await producer.send({ topic: "greetings", messages: [{ value: "hello from Node.js" }] });
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId: "first", maxWaitTimeInMs: 500 });
  await consumer.subscribe({ topic: "greetings", fromBeginning: true });
  consumer.on(consumer.events.END_BATCH_PROCESS, () => consumer.disconnect());
  await consumer.run({ eachMessage: async ({ message }) => console.log(String(message.value)) });
}

main();
