package barnabas

import (
	"bufio"
	"io"
	"strings"
)

// printed has the lines NAME=VALUE with which a cluster describes itself.
type printed struct {
	values   map[string]string
	warnings []string
}

// readLines reads to the end, or to the line with lastName of a stream that stays open.
func readLines(stream io.Reader, lastName string) printed {
	found := printed{values: map[string]string{}}
	for lines := bufio.NewScanner(stream); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), "=")
		if name == "WARNING" {
			found.warnings = append(found.warnings, value)
		} else {
			found.values[name] = value
		}
		if name == lastName {
			break
		}
	}
	return found
}
