// Three brokers in one process. `go test` runs the program `barnabas` of the PATH.
package orders

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const day = 24 * time.Hour

var bootstrapServers, controlURL string

func TestARecordIsStoredOnceAfterALostResponse(t *testing.T) {
	producer := reset(t)
	call(t, "POST", "/faults", `{"match": {"api": "Produce"}, "count": 1, "disconnect": "after"}`)
	send(t, producer, "paid")
	if faults := call(t, "GET", "/faults", ""); !strings.Contains(faults, `"hits":1`) {
		t.Fatal("no response was lost:", faults)
	}
	expectRecords(t, "paid")
}

func TestNoRecordIsLostInAFailover(t *testing.T) {
	producer := reset(t)
	call(t, "POST", "/leaders", `{"topic": "orders", "partition": 0, "node": 2}`)
	send(t, producer, "before")
	call(t, "POST", "/nodes/2/stop", `{"mode": "crash"}`)
	send(t, producer, "after")
	expectRecords(t, "before", "after")
}

func TestRecordsAreKeptForAWeek(t *testing.T) {
	producer := reset(t)
	send(t, producer, "old")
	call(t, "POST", "/clock", fmt.Sprintf(`{"advance_ms": %d}`, (6*day).Milliseconds()))
	expectRecords(t, "old")
	call(t, "POST", "/clock", fmt.Sprintf(`{"advance_ms": %d}`, (2*day).Milliseconds()))
	send(t, producer, "new")
	expectRecords(t, "new")
}

func TestMain(m *testing.M) {
	cluster := exec.Command("barnabas", "dev", "--nodes", "3", "--port", "0", "--http", "127.0.0.1:0",
		"--resources", "../resources.yaml", "--exit-with-stdin")
	cluster.Stderr = os.Stderr
	input, _ := cluster.StdinPipe()
	output, _ := cluster.StdoutPipe()
	if err := cluster.Start(); err != nil {
		log.Fatal(err)
	}
	// The process prints two lines when the cluster is ready.
	if _, err := fmt.Fscanf(output, "BOOTSTRAP_SERVERS=%s\nCONTROL_URL=%s\n", &bootstrapServers, &controlURL); err != nil {
		log.Fatal(err)
	}
	m.Run()
	input.Close()
	cluster.Wait()
}

// reset empties the cluster and returns a new client.
func reset(t *testing.T) *kgo.Client {
	call(t, "POST", "/reset", "{}")
	return newClient(t)
}

func newClient(t *testing.T, options ...kgo.Opt) *kgo.Client {
	seeds := kgo.SeedBrokers(strings.Split(bootstrapServers, ",")...)
	// By default, the client may take five seconds to look for a new leader.
	client, err := kgo.NewClient(append(options, seeds, kgo.MetadataMinAge(100*time.Millisecond))...)
	check(t, err)
	t.Cleanup(client.Close)
	return client
}

func send(t *testing.T, producer *kgo.Client, value string) {
	check(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte(value)}).FirstErr())
}

// expectRecords reads the whole topic, which must not be empty.
func expectRecords(t *testing.T, expected ...string) {
	t.Helper()
	consumer := newClient(t, kgo.ConsumeTopics("orders"))
	var values []string
	for atEnd := false; !atEnd; {
		fetches := consumer.PollFetches(t.Context())
		check(t, fetches.Err())
		fetches.EachPartition(func(partition kgo.FetchTopicPartition) {
			for _, record := range partition.Records {
				values = append(values, string(record.Value))
				atEnd = record.Offset+1 == partition.HighWatermark
			}
		})
	}
	if !slices.Equal(values, expected) {
		t.Fatalf("the topic has %q instead of %q", values, expected)
	}
}

func call(t *testing.T, method, path, json string) string {
	t.Helper()
	request, _ := http.NewRequest(method, controlURL+path, strings.NewReader(json))
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	check(t, err)
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		t.Fatalf("%s: %s", path, body)
	}
	return string(body)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
