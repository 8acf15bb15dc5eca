package main

import (
	"context"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx := context.Background()
	client, err := kgo.NewClient(kgo.SeedBrokers("localhost:9092"), kgo.AllowAutoTopicCreation(),
		kgo.ConsumerGroup("first"), kgo.ConsumeTopics("greetings"))
	check(err)
	defer client.Close()

	record := &kgo.Record{Topic: "greetings", Value: []byte("hello from Go")}
	check(client.ProduceSync(ctx, record).FirstErr())

	fetches := client.PollFetches(ctx)
	check(fetches.Err())
	fetches.EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) })
	check(client.CommitUncommittedOffsets(ctx))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
