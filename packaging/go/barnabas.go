// Package barnabas runs a Kafka cluster for tests. It needs the program barnabas in the PATH, or the control URL of a
// running cluster in the variable BARNABAS_CONTROL_URL.
package barnabas

import (
	"encoding/json"
	"fmt"
	"math/rand"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

// timeoutMargin is how long before the end of `go test -timeout` the report is fetched.
const timeoutMargin = time.Second

// openServers keeps each server reachable until Close. The garbage collector would otherwise close its pipe or its
// connection, and thereby end the cluster or the lease.
var openServers sync.Map

// processName lets an attached cluster refuse to be two clusters of one process.
var processName = fmt.Sprint(os.Getpid(), "-", rand.Uint64())

// attachedTests has the names of the tests that have their turn on the cluster of BARNABAS_CONTROL_URL.
var attachedTests sync.Map

// Server is a running cluster. One that this package has started ends with Close, or with this process.
type Server struct {
	// BootstrapServers has the Brokers, separated by commas.
	BootstrapServers string
	Brokers          []string
	// SchemaRegistryURL is empty if an attached cluster has no schema registry.
	SchemaRegistryURL string
	ControlURL        string

	process      *process
	lease        *lease
	isForOneTest bool
}

// Start starts a cluster that ends with the test. A failed test gets the log of the brokers and the report.
func Start(t testing.TB, settings Settings) *Cluster {
	t.Helper()
	refuseSecondTurn(t)
	server, err := open(settings, true)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	return server.forTest(t, 0)
}

// NewServer starts a cluster on free ports for an application that outlives a test, as in TestMain. Each test calls
// Use. If BARNABAS_CONTROL_URL is set, both this function and Start attach to the cluster at that URL instead.
func NewServer(settings Settings) (*Server, error) {
	return open(settings, false)
}

// Connect controls a running cluster, and changes nothing in it.
func Connect(controlURL string) (*Server, error) {
	server := &Server{ControlURL: strings.TrimRight(controlURL, "/")}
	text, err := fetch(client, "GET", server.ControlURL, "/addresses", "")
	if err == nil {
		err = server.setAddresses(readLines(strings.NewReader(text), "SCHEMA_REGISTRY_URL"))
	}
	if err != nil {
		return nil, fmt.Errorf("cannot attach to %s: %w", controlURL, err)
	}
	return server, nil
}

// Use waits until no other test uses the cluster, and resets the records of earlier tests. A parallel test calls
// t.Parallel first.
func (s *Server) Use(t testing.TB) *Cluster {
	t.Helper()
	purpose := object{"test": true}
	if s.lease != nil {
		if !s.isForOneTest {
			refuseSecondTurn(t)
		}
		purpose["within"] = json.Number(s.lease.id)
	}
	turn, err := takeLease(s.ControlURL, purpose)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(turn.release)
	return s.forTest(t, len(s.Log()))
}

// Log returns the log of the brokers so far, until Close. It is empty unless this package has started them.
func (s *Server) Log() string {
	if s.process == nil {
		return ""
	}
	return s.process.readLog()
}

// Report describes the topics, the groups, the refused requests and the faults.
func (s *Server) Report() (string, error) {
	return fetch(cleanUpClient, "GET", s.ControlURL, "/report", "")
}

// Close ends the cluster, and removes its data. A cluster that this package has not started keeps running.
func (s *Server) Close() {
	if _, wasOpen := openServers.LoadAndDelete(s); !wasOpen {
		return
	}
	if s.process != nil {
		s.process.stop()
	} else {
		s.lease.release()
	}
}

// refuseSecondTurn fails a test that would wait for its own turn to end, or for that of its parent.
func refuseSecondTurn(t testing.TB) {
	t.Helper()
	if os.Getenv("BARNABAS_CONTROL_URL") == "" {
		return
	}
	for name := t.Name(); name != ""; name = name[:max(strings.LastIndex(name, "/"), 0)] {
		if _, hasTurn := attachedTests.Load(name); hasTurn {
			t.Fatal(name + " already uses the attached cluster, and a second one would be the same cluster: " +
				"run tests that need two clusters without BARNABAS_CONTROL_URL")
		}
	}
	attachedTests.Store(t.Name(), true)
	t.Cleanup(func() { attachedTests.Delete(t.Name()) })
}

func open(settings Settings, isForOneTest bool) (*Server, error) {
	server := &Server{isForOneTest: isForOneTest}
	var lines printed
	var err error
	if url := os.Getenv("BARNABAS_CONTROL_URL"); url != "" {
		server.ControlURL = strings.TrimRight(url, "/")
		purpose := object{"start": true, "test": isForOneTest, "process": processName, "arguments": settings.arguments()}
		if server.lease, err = takeLease(server.ControlURL, purpose); err != nil {
			return nil, fmt.Errorf("cannot attach to BARNABAS_CONTROL_URL=%s: %w", url, err)
		}
		lines = server.lease.printed
	} else {
		if server.process, err = startProcess(settings.arguments()); err != nil {
			return nil, err
		}
		lines = server.process.printed
		server.ControlURL = lines.values["CONTROL_URL"]
	}
	openServers.Store(server, true)
	if err = server.setAddresses(lines); err == nil {
		err = checkAddress(server.Brokers[0], lines)
	}
	if err != nil {
		server.Close()
		return nil, err
	}
	// The log of a test is hidden if the test passes.
	for _, warning := range lines.warnings {
		fmt.Fprintln(os.Stderr, "Warning of Barnabas:", warning)
	}
	return server, nil
}

func (s *Server) setAddresses(lines printed) error {
	s.BootstrapServers = lines.values["BOOTSTRAP_SERVERS"]
	if s.BootstrapServers == "" {
		return fmt.Errorf("%s is no control URL of Barnabas", s.ControlURL)
	}
	s.Brokers = strings.Split(s.BootstrapServers, ",")
	s.SchemaRegistryURL = lines.values["SCHEMA_REGISTRY_URL"]
	return nil
}

// forTest returns the controls for a test, and explains its failure or its time-out.
func (s *Server) forTest(t testing.TB, logStart int) *Cluster {
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.explain(logStart))
		}
	})
	// A time-out ends the process without any clean-up, and loses the log of the test.
	if deadline, ok := deadlineOf(t); ok {
		left := time.Until(deadline)
		timer := time.AfterFunc(max(left-timeoutMargin, left/2), func() {
			fmt.Fprintf(os.Stderr, "%s is about to time out.\n%s", t.Name(), s.explain(logStart))
		})
		t.Cleanup(func() { timer.Stop() })
	}
	return &Cluster{Server: s, WaitTimeout: 30 * time.Second, t: t}
}

// deadlineOf returns the time of `go test -timeout`. A benchmark has none.
func deadlineOf(t testing.TB) (deadline time.Time, ok bool) {
	// Within synctest.Test, Deadline panics.
	defer func() { recover() }()
	if test, ok := t.(interface{ Deadline() (time.Time, bool) }); ok {
		return test.Deadline()
	}
	return time.Time{}, false
}

func (s *Server) explain(logStart int) string {
	report, err := s.Report()
	if err != nil {
		report = fmt.Sprintln("Barnabas gave no report:", err)
	}
	if log := s.Log(); len(log) > logStart {
		return "Log of Barnabas:\n" + log[logStart:] + report
	}
	return report
}
