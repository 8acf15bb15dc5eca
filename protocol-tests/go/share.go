// Share consumers with franz-go; python/share_consumers.py describes the input and the output.
// With implicit acknowledgements, the library does not report which offsets are confirmed.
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

type shareConsumer struct {
	number     int
	group      string
	isExplicit bool
	client     *kgo.Client
	// The numbers of partitions for which the broker has confirmed and refused acknowledgements.
	confirmed, refused atomic.Int64
}

func shareConsumers(bootstrap string) {
	number := 0
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		count, err := strconv.Atoi(words[2])
		check(err, "a number")
		for range count {
			consumer := &shareConsumer{number: number, group: words[0]}
			consumer.connect(bootstrap, words[1], words[3:])
			go consumer.consume()
			number++
		}
	}
}

func (c *shareConsumer) connect(bootstrap, topic string, pairs []string) {
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.ShareGroup(c.group),
		kgo.ConsumeTopics(topic),
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.MetadataMinAge(500 * time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			for _, result := range results {
				if result.Err == nil {
					c.confirmed.Add(1)
				} else {
					c.refused.Add(1)
				}
			}
		}),
	}
	for _, pair := range pairs {
		c.isExplicit = c.isExplicit || pair == "share.acknowledgement.mode=explicit"
		if pair == "share.acquire.mode=record_limit" {
			options = append(options, kgo.ShareMaxRecordsStrict())
		}
		if text, found := strings.CutPrefix(pair, "max.poll.records="); found {
			limit, err := strconv.ParseInt(text, 10, 32)
			check(err, "a number")
			options = append(options, kgo.ShareMaxRecords(int32(limit)))
		}
	}
	c.client = open(options...)
}

func (c *shareConsumer) consume() {
	for {
		fetches := c.client.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { fmt.Println(c.group, "error", err) })
		records := fetches.Records()
		for _, record := range records {
			fmt.Println(c.group, "got", c.number, record.Offset, record.DeliveryCount())
			if string(record.Value) == "hold" && record.DeliveryCount() == 1 {
				select {}
			}
		}
		time.Sleep(50 * time.Millisecond)
		if c.isExplicit {
			c.acknowledge(records)
		}
	}
}

func (c *shareConsumer) acknowledge(records []*kgo.Record) {
	var accepted []*kgo.Record
	for _, record := range records {
		switch value := string(record.Value); {
		case value == "poison", value == "release" && record.DeliveryCount() == 1:
			record.Ack(kgo.AckRelease)
		case value == "reject":
			record.Ack(kgo.AckReject)
		case value == "renew":
			for range 3 {
				c.flush("renewed", kgo.AckRenew, record)
			}
			fallthrough
		default:
			accepted = append(accepted, record)
		}
	}
	if len(accepted) > 0 {
		c.flush("accepted", kgo.AckAccept, accepted...)
	}
}

// flush acknowledges records, and reports them if the broker confirms that.
func (c *shareConsumer) flush(event string, status kgo.AckStatus, records ...*kgo.Record) {
	confirmed, refused := c.confirmed.Load(), c.refused.Load()
	c.client.MarkAcks(status, records...)
	err := c.client.FlushAcks(context.Background())
	if err == nil && c.confirmed.Load() > confirmed && c.refused.Load() == refused {
		for _, record := range records {
			fmt.Println(c.group, event, record.Offset)
		}
	}
}
