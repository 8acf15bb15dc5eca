package barnabas

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"
)

// Cluster controls a Server for one test. A call that fails ends the test.
type Cluster struct {
	*Server
	WaitTimeout time.Duration
	t           testing.TB
}

// ResetRecords removes lag, open transactions, faults and the records of all but the kept topics. Clients survive this.
func (c *Cluster) ResetRecords() {
	c.t.Helper()
	c.post("/reset", object{"mode": "records"})
}

// Reset removes everything that the start did not create. Clients must be created again.
func (c *Cluster) Reset() {
	c.t.Helper()
	c.post("/reset", object{})
}

// WaitForStable waits until the group has so many members, and the next record will reach it.
func (c *Cluster) WaitForStable(group string, members int) {
	c.t.Helper()
	c.wait(object{"for": "stable", "group": group, "members": members})
}

// WaitForConsumed waits until the group has committed all records of the topics.
func (c *Cluster) WaitForConsumed(group string, topics ...string) {
	c.t.Helper()
	c.wait(object{"for": "consumed", "group": group, "topics": topics})
}

// WaitForRecords waits until the topic has at least so many committed records.
func (c *Cluster) WaitForRecords(topic string, count int) {
	c.t.Helper()
	c.wait(object{"for": "records", "topic": topic, "count": count})
}

// WaitForHits waits until a fault has affected so many requests.
func (c *Cluster) WaitForHits(fault, count int) {
	c.t.Helper()
	c.wait(object{"for": "hits", "fault": fault, "count": count})
}

// AddFault injects a fault such as `{"match": {"api": "Produce"}, "error": "NOT_ENOUGH_REPLICAS"}`, and returns its id.
func (c *Cluster) AddFault(rule string) int {
	c.t.Helper()
	return int(c.Call("POST", "/faults", rule)["id"].(float64))
}

// ClearFaults deletes all faults.
func (c *Cluster) ClearFaults() {
	c.t.Helper()
	c.Call("DELETE", "/faults", "")
}

// Requests returns the latest requests of clients that match a query such as "api=Produce".
func (c *Cluster) Requests(query string) []any {
	c.t.Helper()
	return c.Call("GET", "/requests?"+query, "")["requests"].([]any)
}

// StopNode stops a broker in the mode "orderly", "crash" or "freeze". By default, the first broker has the id 1.
func (c *Cluster) StopNode(node int, mode string) {
	c.t.Helper()
	c.post(fmt.Sprintf("/nodes/%d/stop", node), object{"mode": mode})
}

// StartNode starts a stopped broker, and waits until it is in sync.
func (c *Cluster) StartNode(node int) {
	c.t.Helper()
	c.post(fmt.Sprintf("/nodes/%d/start", node), object{})
}

// MoveLeader makes a broker the leader of a partition.
func (c *Cluster) MoveLeader(topic string, partition, node int) {
	c.t.Helper()
	c.post("/leaders", object{"topic": topic, "partition": partition, "node": node})
}

// AdvanceClock ages all stored data, and runs retention, compaction and expiry.
func (c *Cluster) AdvanceClock(by time.Duration) {
	c.t.Helper()
	c.post("/clock", object{"advance_ms": by.Milliseconds()})
}

// EndSession removes the members with a client id from the group, or all members for an empty id.
func (c *Cluster) EndSession(group, clientID string) {
	c.t.Helper()
	body := object{"group": group}
	if clientID != "" {
		body["client"] = clientID
	}
	c.post("/sessions/end", body)
}

// Call sends any call of the control API with a body in JSON, and returns the parsed response.
func (c *Cluster) Call(method, path, body string) (parsed map[string]any) {
	c.t.Helper()
	text, err := fetch(client, method, c.ControlURL, path, body)
	c.check(err)
	c.check(json.Unmarshal([]byte(text), &parsed))
	return parsed
}

func (c *Cluster) wait(condition object) {
	c.t.Helper()
	condition["timeout_ms"] = c.WaitTimeout.Milliseconds()
	c.post("/wait", condition)
}

func (c *Cluster) post(path string, body object) {
	c.t.Helper()
	text, err := json.Marshal(body)
	c.check(err)
	c.Call("POST", path, string(text))
}

func (c *Cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}
