package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

type order struct {
	By      string `json:"by" avro:"by"`
	Address struct {
		City string `json:"city" avro:"city"`
	} `json:"address" avro:"address"`
	Note string `json:"note,omitempty" avro:"note"`
}

// schemas writes two versions of an order with franz-go's registry client, or prints a number of orders.
func schemas(ctx context.Context, bootstrap, url, directory, kind, task string) {
	registry, err := sr.NewClient(sr.URLs(url))
	check(err, "the client of the registry")
	client := open(kgo.SeedBrokers(bootstrap), kgo.DefaultProduceTopic(kind), kgo.ConsumeTopics(kind))
	defer client.Close()
	if task == "write" {
		for version, note := range []string{"", "new"} {
			value := order{By: "go", Note: note}
			value.Address.City = "Oslo"
			id := registerOrder(ctx, registry, directory, kind, version+1)
			data := serde(ctx, registry, id).MustEncode(value)
			check(client.ProduceSync(ctx, kgo.SliceRecord(data)).FirstErr(), "the write")
		}
		return
	}
	left, err := strconv.Atoi(task)
	check(err, "the number of records")
	for left > 0 {
		fetches := client.PollFetches(ctx)
		check(fetches.Err(), "the read")
		for _, record := range fetches.Records() {
			id, _, err := new(sr.ConfluentHeader).DecodeID(record.Value)
			check(err, "the id")
			var value order
			check(serde(ctx, registry, id).Decode(record.Value, &value), "the decoding")
			fmt.Println(value.By, value.Address.City, value.Note)
			left--
		}
	}
}

func registerOrder(ctx context.Context, registry *sr.Client, directory, kind string, version int) int {
	schemaType := map[string]sr.SchemaType{"avsc": sr.TypeAvro, "json": sr.TypeJSON, "proto": sr.TypeProtobuf}[kind]
	register := func(subject, file string, references ...sr.SchemaReference) int {
		text, err := os.ReadFile(filepath.Join(directory, file+"."+kind))
		check(err, "the file of the schema")
		schema := sr.Schema{Schema: string(text), Type: schemaType, References: references}
		created, err := registry.CreateSchema(ctx, subject, schema)
		check(err, "the registration")
		return created.ID
	}
	register("address", "address")
	reference := sr.SchemaReference{Name: "address." + kind, Subject: "address", Version: 1}
	if kind == "avsc" {
		reference.Name = "shop.Address"
	}
	return register(kind+"-value", fmt.Sprint("order-", version), reference)
}

// serde frames the records of one schema. The package leaves their encoding to its user.
func serde(ctx context.Context, registry *sr.Client, id int) *sr.Serde {
	schema, err := registry.SchemaByID(sr.WithParams(ctx, sr.Format("resolved")), id)
	check(err, "the schema of the id")
	options := []sr.EncodingOpt{sr.EncodeFn(json.Marshal), sr.DecodeFn(json.Unmarshal)}
	switch schema.Type {
	case sr.TypeAvro:
		parsed, err := avro.ParseWithCache(schema.Schema, "", &avro.SchemaCache{})
		check(err, "the parsing of the schema")
		options = []sr.EncodingOpt{
			sr.EncodeFn(func(value any) ([]byte, error) { return avro.Marshal(parsed, value) }),
			sr.DecodeFn(func(data []byte, value any) error { return avro.Unmarshal(parsed, data, value) }),
		}
	case sr.TypeProtobuf:
		options = []sr.EncodingOpt{sr.Index(0), sr.EncodeFn(encodeProtobuf), sr.DecodeFn(decodeProtobuf)}
	}
	var result sr.Serde
	result.Register(id, order{}, options...)
	return &result
}

// All fields of an order are short and have a length.
func encodeProtobuf(value any) ([]byte, error) {
	field := func(number byte, text string) string { return string([]byte{number<<3 | 2, byte(len(text))}) + text }
	it := value.(order)
	return []byte(field(1, it.By) + field(2, field(1, it.Address.City)) + field(3, it.Note)), nil
}

func decodeProtobuf(data []byte, value any) error {
	fields := map[byte]string{}
	for ; len(data) > 0; data = data[2+data[1]:] {
		fields[data[0]>>3] = string(data[2 : 2+data[1]])
	}
	it := value.(*order)
	it.By, it.Address.City, it.Note = fields[1], fields[2][2:], fields[3]
	return nil
}
