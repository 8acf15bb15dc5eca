// Logins with franz-go; python/logins.py describes the input and the output.
// The mechanism DELEGATION is SCRAM-SHA-512 with the id and the HMAC of a delegation token.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func logins(tokenURL, authorityFile string) {
	authority, err := os.ReadFile(authorityFile)
	check(err, "the certificate authority")
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM(authority)
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		task, topic, protocol, address := words[0], words[1], words[2], words[3]
		options := []kgo.Opt{kgo.SeedBrokers(address), kgo.SASL(mechanism(words[4], words[5], words[6], tokenURL))}
		if protocol == "SASL_SSL" {
			options = append(options, kgo.DialTLSConfig(trust))
		}
		go runTask(task, topic, open(append(options, kgo.FetchMaxWait(200*time.Millisecond))...))
	}
}

func mechanism(name, user, password, tokenURL string) sasl.Mechanism {
	switch name {
	case "PLAIN":
		return plain.Auth{User: user, Pass: password}.AsMechanism()
	case "SCRAM-SHA-256":
		return scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	case "SCRAM-SHA-512", "DELEGATION":
		return scram.Auth{User: user, Pass: password, IsToken: name == "DELEGATION"}.AsSha512Mechanism()
	}
	issuer, err := url.Parse(tokenURL)
	check(err, "the URL of the issuer")
	issuer.User = url.UserPassword(user, password)
	return oauth.Oauth(func(context.Context) (oauth.Auth, error) {
		response, err := http.PostForm(issuer.String(), url.Values{"grant_type": {"client_credentials"}})
		if err != nil {
			return oauth.Auth{}, err
		}
		defer response.Body.Close()
		var body struct {
			Token string `json:"access_token"`
		}
		err = json.NewDecoder(response.Body).Decode(&body)
		return oauth.Auth{Token: body.Token}, err
	})
}

func runTask(task, topic string, client *kgo.Client) {
	defer client.Close()
	ctx := context.Background()
	if task == "write" {
		// A producer would repeat a failed login until its record times out.
		err := client.Ping(ctx)
		if err == nil {
			err = client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(topic)}).FirstErr()
		}
		if err != nil {
			fmt.Println(topic, "failed", err)
			return
		}
	}
	client.AddConsumeTopics(topic)
	for {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { fmt.Println(topic, "failed", err) })
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println(topic, "read", string(record.Value)) })
		if task == "write" {
			return
		}
	}
}
