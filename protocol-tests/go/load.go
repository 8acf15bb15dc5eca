// A producer and a group of two consumers with franz-go; src/checked_load.rs describes the load and its output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func checkedLoad(bootstrap, topic string, partitions int) {
	common := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.MetadataMaxAge(3 * time.Second),
		kgo.DialTimeout(3 * time.Second),
		kgo.RequestTimeoutOverhead(5 * time.Second),
	}
	for range 2 {
		go consumeLoad(open(append(common,
			kgo.ConsumerGroup(topic),
			kgo.ConsumeTopics(topic),
			kgo.FetchMaxWait(500*time.Millisecond),
			kgo.AutoCommitInterval(500*time.Millisecond),
			kgo.SessionTimeout(10*time.Second),
			kgo.RebalanceTimeout(15*time.Second),
			kgo.HeartbeatInterval(500*time.Millisecond),
		)...))
	}
	var stop atomic.Bool
	go func() {
		_, _ = bufio.NewReader(os.Stdin).ReadString('\n')
		stop.Store(true)
	}()
	// The producer is idempotent by default.
	producer := open(append(common,
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.ProduceRequestTimeout(3*time.Second),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	)...)
	number := 0
	for !stop.Load() {
		for range 15 {
			record := &kgo.Record{Topic: topic, Partition: int32(number % partitions), Value: []byte(strconv.Itoa(number))}
			producer.Produce(context.Background(), record, reportDelivery)
			number++
		}
		time.Sleep(30 * time.Millisecond)
	}
	check(producer.Flush(context.Background()), "flushing")
	fmt.Println("sent", number)
	select {}
}

func reportDelivery(record *kgo.Record, err error) {
	if err != nil {
		fmt.Println("error", err)
		return
	}
	fmt.Println("acked", record.Partition, record.Offset, string(record.Value))
}

func consumeLoad(consumer *kgo.Client) {
	for {
		fetches := consumer.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { fmt.Println("error", err) })
		fetches.EachRecord(func(record *kgo.Record) {
			fmt.Println("got", record.Partition, record.Offset, string(record.Value))
		})
	}
}
