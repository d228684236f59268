package main

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/rpc"

	"github.com/hashicorp/go-msgpack/v2/codec"
	msgpackrpc "github.com/hashicorp/net-rpc-msgpackrpc/v2"
	"github.com/hashicorp/yamux"
)

// The kinds of a stream's frames. A reader that wants only the text of an error skips the fourth kind, its typed value.
const (
	frameItem = iota
	frameEnd
	frameError
)

const itemBytesMax = 16 << 20

// followJob calls the service of crates/rpc/examples/jobs.rs: a method with a typed error, and a stream of replies.
func followJob(address string) {
	conn := must(net.Dial("tcp", address))
	must(conn.Write([]byte{typeYamux}))
	session := must(yamux.Client(conn, nil))

	client := msgpackrpc.NewClient(must(session.Open()))
	var job int
	for _, name := range []string{"backup", "backup", "report"} {
		fmt.Println(client.Call("Jobs.Submit", name, &job))
	}
	for _, job := range []int{job, 9} {
		fmt.Println(readStream(must(session.Open()), "Jobs.Progress", job, func(percent int) { fmt.Print(percent, " ") }))
	}
}

// readStream calls a method with a stream of replies. It returns nil only if the stream is complete.
func readStream[T any](stream io.ReadWriteCloser, method string, argument any, each func(T)) error {
	defer stream.Close() // before the end, this cancels the call
	handle := &codec.MsgpackHandle{}
	encoder := codec.NewEncoder(stream, handle)
	input := bufio.NewReader(stream)
	decoder := codec.NewDecoder(input, handle)

	header := map[string]any{"ServiceMethod": method, "Seq": 1, "Streams": 1}
	var response rpc.Response
	var body any
	if err := errors.Join(encoder.Encode(header), encoder.Encode(argument), decoder.Decode(&response), decoder.Decode(&body)); err != nil {
		return err
	}
	if response.Error != "" {
		return errors.New(response.Error)
	}
	for {
		var head struct {
			Kind   uint8
			Length uint32
		}
		if err := binary.Read(input, binary.BigEndian, &head); err != nil {
			return fmt.Errorf("the stream was cut: %w", err)
		}
		if head.Length > itemBytesMax {
			return fmt.Errorf("a frame has %d bytes", head.Length)
		}
		payload := make([]byte, head.Length)
		if _, err := io.ReadFull(input, payload); err != nil {
			return fmt.Errorf("the stream was cut: %w", err)
		}
		switch head.Kind {
		case frameItem:
			var item T
			if err := codec.NewDecoderBytes(payload, handle).Decode(&item); err != nil {
				return err
			}
			each(item)
		case frameEnd:
			return nil
		case frameError:
			return errors.New(string(payload))
		}
	}
}
