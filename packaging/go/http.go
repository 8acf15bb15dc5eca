package barnabas

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// Tests often replace the default transport.
var client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// cleanUpClient makes the calls after a test, which must not hang with the cluster.
var cleanUpClient = &http.Client{Transport: client.Transport, Timeout: 10 * time.Second}

type object = map[string]any

// lease is one use of a cluster that others may share. It ends with release, or with this process.
type lease struct {
	controlURL string
	id         string
	response   io.Closer
	printed    printed
}

func takeLease(controlURL string, purpose object) (*lease, error) {
	body, err := json.Marshal(purpose)
	if err != nil {
		return nil, err
	}
	response, err := send(client, "POST", controlURL, "/leases", string(body))
	if err != nil {
		return nil, err
	}
	lines := readLines(response, "LEASE")
	id := lines.values["LEASE"]
	if id == "" {
		response.Close()
		return nil, errors.New("POST /leases: the response has no lease")
	}
	return &lease{controlURL: controlURL, id: id, response: response, printed: lines}, nil
}

func (l *lease) release() {
	// Closing the connection would end the lease too, but possibly after the next one has begun. If the call fails,
	// the cluster is gone.
	fetch(cleanUpClient, "DELETE", l.controlURL, "/leases/"+l.id, "")
	l.response.Close()
}

// fetch returns the whole body of a successful call.
func fetch(client *http.Client, method, controlURL, path, body string) (string, error) {
	response, err := send(client, method, controlURL, path, body)
	if err != nil {
		return "", err
	}
	defer response.Close()
	text, err := io.ReadAll(response)
	return string(text), err
}

// send returns the open body of a successful call.
func send(client *http.Client, method, controlURL, path, body string) (io.ReadCloser, error) {
	request, err := http.NewRequest(method, controlURL+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= 300 {
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		return nil, fmt.Errorf("%s %s: %s", method, path, strings.TrimSpace(string(text)))
	}
	return response.Body, nil
}
