// A consumer in a rack with franz-go, which prints the offset of each record.
package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// consumeInRack returns to the leader after the duration recheck, or after the library's default if that is "default".
func consumeInRack(bootstrap, topic, rack, recheck string) {
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.ConsumeTopics(topic),
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.Rack(rack),
	}
	if recheck != "default" {
		interval, err := time.ParseDuration(recheck)
		check(err, "a duration")
		options = append(options, kgo.RecheckPreferredReplicaInterval(interval))
	}
	consumer := open(options...)
	for {
		fetches := consumer.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { fmt.Println("error", err) })
		fetches.EachRecord(func(record *kgo.Record) { fmt.Printf("Offset:%d\n", record.Offset) })
	}
}
