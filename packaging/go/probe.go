package barnabas

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"time"
)

const (
	probeTimeout     = 2 * time.Second
	responseBytesMax = 1 << 20
)

// checkAddress fails if another cluster answers at the address of an attached one. The lease provides the request.
func checkAddress(address string, lines printed) error {
	request, _ := hex.DecodeString(lines.values["PROBE_REQUEST"])
	if len(request) == 0 {
		return nil
	}
	// Only a response is proof. A test may have stopped the broker, or its clients may run on another host.
	response, err := exchange(address, request)
	if err == nil && !bytes.Contains(response, []byte(lines.values["PROBE_EXPECTED"])) {
		return errors.New(lines.values["PROBE_FAILURE"])
	}
	return nil
}

// exchange sends a Kafka request, and returns its response.
func exchange(address string, request []byte) ([]byte, error) {
	broker, err := net.DialTimeout("tcp", address, probeTimeout)
	if err != nil {
		return nil, err
	}
	defer broker.Close()
	broker.SetDeadline(time.Now().Add(probeTimeout))
	if _, err := broker.Write(request); err != nil {
		return nil, err
	}
	var size uint32
	if err := binary.Read(broker, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	if size > responseBytesMax {
		return nil, errors.New("the response is none of Kafka")
	}
	response := make([]byte, size)
	_, err = io.ReadFull(broker, response)
	return response, err
}
