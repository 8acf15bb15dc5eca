package barnabas

import "fmt"

// Settings describe a cluster. The zero value is one empty broker.
type Settings struct {
	Nodes int
	// NodeIDsFromZero gives the first broker the id 0 in place of 1.
	NodeIDsFromZero bool
	// Topics are "name" or "name:partitions".
	Topics []string
	// Resources is a YAML file with topics, users and schemas.
	Resources string
	// Options are those of the brokers.
	Options map[string]string
	// Reset is what is deleted between the tests that share the cluster: "records", the default, or "none".
	Reset string
	// KeepTopics keep their records in such a reset.
	KeepTopics []string
}

// arguments returns the flags of `barnabas dev`.
func (s Settings) arguments() []string {
	arguments := []string{}
	if s.Nodes > 0 {
		arguments = append(arguments, fmt.Sprint("--nodes=", s.Nodes))
	}
	if s.NodeIDsFromZero {
		arguments = append(arguments, "--first-node-id=0")
	}
	for _, topic := range s.Topics {
		arguments = append(arguments, "--topic="+topic)
	}
	if s.Resources != "" {
		arguments = append(arguments, "--resources="+s.Resources)
	}
	for name, value := range s.Options {
		arguments = append(arguments, "--override="+name+"="+value)
	}
	if s.Reset != "" {
		arguments = append(arguments, "--reset="+s.Reset)
	}
	for _, topic := range s.KeepTopics {
		arguments = append(arguments, "--keep-topic="+topic)
	}
	return arguments
}
