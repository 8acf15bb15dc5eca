package barnabas

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestControlsOfASharedCluster(t *testing.T) {
	server, err := NewServer(Settings{Nodes: 2, Topics: []string{"t"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	for _, name := range []string{"first", "second"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := server.Use(t)
			cluster.AddFault(`{"match": {"api": "Fetch"}}`)
			cluster.StopNode(2, "crash")
			cluster.StartNode(2)
			cluster.WaitForStable("g", 0)
			cluster.WaitForRecords("t", 0)
			if faults := cluster.Call("GET", "/faults", "")["faults"].([]any); len(faults) != 1 {
				t.Error("the faults of another test are left:", faults)
			}
			if requests := cluster.Requests("api=Produce"); len(requests) != 0 {
				t.Error("no client has sent", requests)
			}
		})
	}
}

func TestControlsNeedABinary(t *testing.T) {
	t.Setenv("PATH", "")
	if _, err := NewServer(Settings{}); err == nil || !strings.Contains(err.Error(), "cargo install") {
		t.Fatal(err)
	}
}

func TestResetsAreTheChoiceOfTheUser(t *testing.T) {
	for reset, secondFaults := range map[string]int{"": 0, "none": 1} {
		server, err := NewServer(Settings{Topics: []string{"t"}, KeepTopics: []string{"t"}, Reset: reset})
		if err != nil {
			t.Fatal(err)
		}
		connected, err := Connect(server.ControlURL)
		if err != nil || connected.BootstrapServers != server.BootstrapServers {
			t.Fatal(connected, err)
		}
		// This stands for what an application does as it starts.
		connected.forTest(t, 0).AddFault(`{"match": {"api": "Fetch"}}`)
		for _, expected := range []int{1, secondFaults} {
			t.Run(reset, func(t *testing.T) {
				if faults := connected.Use(t).Call("GET", "/faults", "")["faults"].([]any); len(faults) != expected {
					t.Error("the faults are", faults)
				}
			})
		}
		connected.Close()
		if report, err := server.Report(); !strings.Contains(report, "t: 0 records in 1 partition, kept") {
			t.Error(report, err)
		}
		server.Close()
	}
}

func TestResetsBetweenSubtests(t *testing.T) {
	cluster := Start(t, Settings{})
	for _, name := range []string{"first", "second"} {
		t.Run(name, func(t *testing.T) {
			cluster.Use(t).AddFault(`{"match": {"api": "Fetch"}}`)
		})
	}
	if faults := cluster.Call("GET", "/faults", "")["faults"].([]any); len(faults) != 1 {
		t.Error("the faults are", faults)
	}
}

func TestTwoClustersDiffer(t *testing.T) {
	t.Run("of the test", func(t *testing.T) {
		if Start(t, Settings{}).BootstrapServers == Start(t, Settings{}).BootstrapServers {
			t.Error("the clusters have one address")
		}
	})
	t.Run("beside a server", func(t *testing.T) {
		server, err := NewServer(Settings{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(server.Close)
		if server.BootstrapServers == Start(t, Settings{}).BootstrapServers {
			t.Error("the clusters have one address")
		}
	})
}

func TestATurnNeedsNoGoroutine(t *testing.T) {
	Start(t, Settings{}).Use(t)
	stacks := make([]byte, 1<<20)
	// The connections of earlier tests end soon.
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if !strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), "net/http") {
			return
		}
	}
	t.Error(string(stacks))
}

func TestAServerOutlivesItsLastReference(t *testing.T) {
	server, err := NewServer(Settings{})
	if err != nil {
		t.Fatal(err)
	}
	url := server.ControlURL
	for range 10 {
		runtime.GC()
		time.Sleep(50 * time.Millisecond)
	}
	if _, err := Connect(url); err != nil {
		t.Fatal(err)
	}
}

func TestNodesFromZeroAndAPasswordInAVariable(t *testing.T) {
	t.Setenv("KAFKA_PASSWORD", "secret")
	file := filepath.Join(t.TempDir(), "resources.yaml")
	if err := os.WriteFile(file, []byte("users: {ann: {password_env: KAFKA_PASSWORD}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	Start(t, Settings{NodeIDsFromZero: true, Resources: file}).StopNode(0, "crash")
}

// The protocol tests read the output of this test, or kill it.
func TestFailureOrHang(t *testing.T) {
	switch os.Getenv("CASE") {
	case "failure":
		Start(t, Settings{}).StopNode(7, "crash")
	case "warning":
		Start(t, Settings{Options: map[string]string{"auto.create.topic.enable": "false"}})
	case "hang":
		fmt.Println("hanging with", Start(t, Settings{}).ControlURL)
		time.Sleep(10 * time.Minute)
	default:
		t.Skip()
	}
}
