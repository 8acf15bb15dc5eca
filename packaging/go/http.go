package barnabas

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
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
	connection net.Conn
	printed    printed
}

// takeLease uses a plain connection. That of an http.Client would have goroutines, which a test may check for leaks.
func takeLease(controlURL string, purpose object) (*lease, error) {
	body, err := json.Marshal(purpose)
	if err != nil {
		return nil, err
	}
	request, err := newRequest("POST", controlURL+"/leases", string(body))
	if err != nil {
		return nil, err
	}
	if request.URL.Scheme != "http" {
		return nil, errors.New("a control URL looks like http://127.0.0.1:9404/test")
	}
	address := request.URL.Host
	if request.URL.Port() == "" {
		address += ":80"
	}
	connection, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	lines, err := readLease(connection, request)
	if err != nil {
		connection.Close()
		return nil, fmt.Errorf("POST /leases: %w", err)
	}
	return &lease{controlURL: controlURL, id: lines.values["LEASE"], connection: connection, printed: lines}, nil
}

func readLease(connection net.Conn, request *http.Request) (printed, error) {
	if err := request.Write(connection); err != nil {
		return printed{}, err
	}
	response, err := http.ReadResponse(bufio.NewReader(connection), request)
	if err != nil {
		return printed{}, err
	}
	if err := refusalOf(response); err != nil {
		return printed{}, err
	}
	lines := readLines(response.Body, "LEASE")
	if lines.values["LEASE"] == "" {
		return printed{}, errors.New("the response has no lease")
	}
	return lines, nil
}

func (l *lease) release() {
	// Closing the connection would end the lease too, but possibly after the next one has begun. If the call fails,
	// the cluster is gone.
	fetch(cleanUpClient, "DELETE", l.controlURL, "/leases/"+l.id, "")
	l.connection.Close()
}

// fetch returns the body of a successful call.
func fetch(client *http.Client, method, controlURL, path, body string) (string, error) {
	request, err := newRequest(method, controlURL+path, body)
	if err != nil {
		return "", err
	}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if err := refusalOf(response); err != nil {
		return "", fmt.Errorf("%s %s: %w", method, path, err)
	}
	text, err := io.ReadAll(response.Body)
	return string(text), err
}

func newRequest(method, url, body string) (*http.Request, error) {
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	return request, nil
}

// refusalOf returns the body of a response as an error, unless the call has succeeded.
func refusalOf(response *http.Response) error {
	if response.StatusCode < 300 {
		return nil
	}
	text, _ := io.ReadAll(response.Body)
	return errors.New(strings.TrimSpace(string(text)))
}
