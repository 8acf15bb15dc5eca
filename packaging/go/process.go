package barnabas

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"time"
)

const startTimeout = 2 * time.Minute

// process is a cluster that this package has started. It ends when its input is closed.
type process struct {
	command *exec.Cmd
	input   io.Closer
	log     *os.File
	printed printed
}

// startProcess returns when the cluster is ready.
func startProcess(arguments []string) (*process, error) {
	binary := os.Getenv("BARNABAS_BINARY")
	if binary == "" {
		binary = "barnabas"
	}
	command := exec.Command(binary, "dev", "--port=0", "--http=127.0.0.1:0", "--registry=127.0.0.1:0",
		"--exit-with-stdin", "--new-session", "--ignore-variables", "--print-warnings")
	command.Args = append(command.Args, arguments...)
	if errors.Is(command.Err, exec.ErrNotFound) {
		return nil, fmt.Errorf("%w: take it from the tarball or run `cargo install --locked --path .` in a clone of "+
			"Barnabas, and put it in the PATH or its path in BARNABAS_BINARY; or, as on Windows, run `barnabas dev` "+
			"in the container image and put its control URL in BARNABAS_CONTROL_URL", command.Err)
	}
	log, err := os.CreateTemp("", "barnabas-log-")
	if err != nil {
		return nil, err
	}
	// Without a name, the file does not outlast a kill.
	os.Remove(log.Name())
	started := &process{command: command, log: log}
	if err := started.start(); err != nil {
		log.Close()
		return nil, err
	}
	return started, nil
}

func (p *process) start() (err error) {
	p.command.Stderr = p.log
	if p.input, err = p.command.StdinPipe(); err != nil {
		return err
	}
	output, err := p.command.StdoutPipe()
	if err != nil {
		return err
	}
	if err := p.command.Start(); err != nil {
		return err
	}
	defer time.AfterFunc(startTimeout, func() { p.input.Close() }).Stop()
	const lastName = "SCHEMA_REGISTRY_URL"
	p.printed = readLines(output, lastName)
	if p.printed.values[lastName] == "" {
		p.input.Close()
		p.command.Wait()
		return fmt.Errorf("Barnabas did not start:\n%s", p.readLog())
	}
	return nil
}

func (p *process) readLog() string {
	text, _ := io.ReadAll(io.NewSectionReader(p.log, 0, math.MaxInt64))
	return string(text)
}

func (p *process) stop() {
	p.input.Close()
	p.command.Wait()
	p.log.Close()
}
