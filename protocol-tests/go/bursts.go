// Idempotent producers of franz-go and Sarama; idempotent_producers_lose_nothing.rs describes their input and output.
package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

func bursts(bootstrap, library string) {
	start := franzGoSender
	if library == "sarama" {
		start = saramaSender
	}
	send := start(strings.Split(bootstrap, ","))
	for number := 0; ; {
		var topic string
		var count int
		if _, err := fmt.Scan(&topic, &count); err != nil {
			return
		}
		for range count {
			send(topic, fmt.Sprint(library, " ", number))
			number++
			time.Sleep(time.Millisecond)
		}
		fmt.Println("sent")
	}
}

func franzGoSender(brokers []string) func(topic, value string) {
	producer := open(
		kgo.SeedBrokers(brokers...),
		kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MetadataMinAge(100*time.Millisecond),
		kgo.UnknownTopicRetries(-1),
	)
	return func(topic, value string) {
		record := &kgo.Record{Topic: topic, Value: []byte(value)}
		producer.Produce(context.Background(), record, func(_ *kgo.Record, err error) { reportValue(value, err) })
	}
}

func saramaSender(brokers []string) func(topic, value string) {
	config := sarama.NewConfig()
	config.Producer.Idempotent = true
	// Sarama requires these two for idempotence.
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Net.MaxOpenRequests = 1
	config.Producer.Return.Successes = true
	config.Producer.Retry.Max = 600
	config.Metadata.Retry.Max = 600
	producer, err := sarama.NewAsyncProducer(brokers, config)
	check(err, "a producer")
	go func() {
		for {
			select {
			case record := <-producer.Successes():
				reportValue(record.Value, nil)
			case failure := <-producer.Errors():
				reportValue(failure.Msg.Value, failure.Err)
			}
		}
	}()
	return func(topic, value string) {
		producer.Input() <- &sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)}
	}
}

func reportValue(value any, err error) {
	if err != nil {
		fmt.Println("failed", value, err)
		return
	}
	fmt.Println("acked", value)
}
