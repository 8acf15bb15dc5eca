// franz-go under the faults of `barnabas dev`. python/injected_faults.py describes the steps.
package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

type lastThrottle struct{ atomic.Int64 }

func (last *lastThrottle) OnBrokerThrottle(_ kgo.BrokerMetadata, span time.Duration, _ bool) {
	last.Store(span.Milliseconds())
}

func printStep(name string, err error) {
	if refusal, ok := errors.AsType[*kerr.Error](err); ok {
		fmt.Printf("%s: %d\n", name, refusal.Code)
		return
	}
	check(err, name)
	fmt.Printf("%s: ok\n", name)
}

func injectedFaults(ctx context.Context, bootstrap string) {
	start := func(options ...kgo.Opt) *kgo.Client {
		return open(append(options,
			kgo.SeedBrokers(bootstrap),
			kgo.ClientID("shop"),
			kgo.MetadataMinAge(10*time.Millisecond),
			kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
			kgo.RecordPartitioner(kgo.ManualPartitioner()),
		)...)
	}
	send := func(producer *kgo.Client, topic string) error {
		return producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(topic)}).FirstErr()
	}

	var throttle lastThrottle
	producer := start(kgo.WithHooks(&throttle))
	defer producer.Close()
	for _, topic := range []string{"retried", "lost", "unsent", "delayed", "throttled", "refused"} {
		printStep(topic, send(producer, topic))
	}
	fmt.Println("throttle:", throttle.Load())

	payments := start(kgo.TransactionalID("payments"))
	defer payments.Close()
	check(payments.BeginTransaction(), "a transaction")
	check(send(payments, "committed"), "a transactional record")
	printStep("transaction", payments.EndTransaction(ctx, kgo.TryCommit))

	member := start(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("retried"), kgo.DisableAutoCommit())
	printStep("read", member.PollFetches(ctx).Err())
	printStep("commit", member.CommitUncommittedOffsets(ctx))
	member.Close()
	alone := start(kgo.ConsumeTopics("hidden"))
	printStep("hidden", alone.PollFetches(ctx).Err())
	alone.Close()

	created, err := kadm.NewClient(producer).CreateTopics(ctx, 1, 1, nil, "allowed", "forbidden")
	check(err, "creating topics")
	printStep("allowed", created["allowed"].Err)
	printStep("forbidden", created["forbidden"].Err)
}
