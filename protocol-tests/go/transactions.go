// Transactions with franz-go: client BOOTSTRAP transactions NAME; python/transactions.py describes the steps.
package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func transactions(ctx context.Context, bootstrap, name string) {
	start := func(id string, timeout time.Duration) *kgo.Client {
		return open(kgo.SeedBrokers(bootstrap), kgo.TransactionalID(id), kgo.TransactionTimeout(timeout),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond))
	}
	begin := func(producer *kgo.Client, value string) *kgo.Client {
		check(producer.BeginTransaction(), "the begin of "+value)
		check(producer.ProduceSync(ctx, &kgo.Record{Topic: name, Value: []byte(value)}).FirstErr(), value)
		return producer
	}
	zombie := start(name, time.Minute)
	check(begin(zombie, "committed").EndTransaction(ctx, kgo.TryCommit), "a commit")
	check(begin(zombie, "aborted").EndTransaction(ctx, kgo.TryAbort), "an abort")
	begin(zombie, "fenced")
	successor := start(name, time.Minute)
	check(begin(successor, "successor").EndTransaction(ctx, kgo.TryCommit), "the commit of the successor")
	if err := zombie.EndTransaction(ctx, kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
		fail(fmt.Sprint("the commit of a fenced producer: ", err))
	}

	slow := begin(start(name+"-slow", 5*time.Second), "late")
	check(begin(successor, "last").EndTransaction(ctx, kgo.TryCommit), "the last commit")
	consumeInTransactions(ctx, bootstrap, name)
	// With transaction version 2, this looks like a repeated request with the opposite decision.
	err := slow.EndTransaction(ctx, kgo.TryCommit)
	if !errors.Is(err, kerr.ProducerFenced) && !errors.Is(err, kerr.InvalidTxnState) {
		fail(fmt.Sprint("a commit after the timeout: ", err))
	}
}

// A session commits the offsets of the records that it has polled.
func consumeInTransactions(ctx context.Context, bootstrap, name string) {
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(bootstrap), kgo.TransactionalID(name),
		kgo.ConsumerGroup(name), kgo.ConsumeTopics(name), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	check(err, "a session")
	defer session.Close()
	consume := func(end kgo.TransactionEndTry, values ...string) {
		check(session.Begin(), "the begin in a session")
		for _, value := range values {
			var records []*kgo.Record
			for len(records) == 0 {
				fetches := session.PollRecords(ctx, 1)
				check(fetches.Err(), "a fetch")
				records = fetches.Records()
			}
			same(string(records[0].Value), value, "a committed record")
		}
		committed, err := session.End(ctx, end)
		check(err, "the end in a session")
		same(committed, bool(end), "whether the session has committed")
	}
	consume(kgo.TryCommit, "committed")
	consume(kgo.TryAbort, "successor", "last")
}
