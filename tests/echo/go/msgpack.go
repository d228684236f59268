package main

import (
	"fmt"
	"net"
	"net/rpc"
	"reflect"

	msgpackrpc "github.com/hashicorp/net-rpc-msgpackrpc/v2"
)

// Record and Entry are those of ../peers/src/message.rs.
type Record struct {
	Name    string
	Entries []Entry
}

// Entry is a part of a Record.
type Entry struct {
	Key, Value string
	Version    int64
	Active     bool
}

// Record returns its argument.
func (Echo) Record(record *Record, reply *Record) error {
	*reply = *record
	return nil
}

func serveMsgpack(listener net.Listener) error {
	check(rpc.Register(Echo{}))
	for {
		go rpc.ServeCodec(msgpackrpc.NewServerCodec(must(listener.Accept())))
	}
}

// connectMsgpack returns a function that echoes a record with this many entries. It does not send its payload.
func connectMsgpack(address string, entries int) (echoFunc, error) {
	client := msgpackrpc.NewClient(must(net.Dial("tcp", address)))
	record := Record{Name: "billing-europe"}
	for number := range entries {
		key, value := fmt.Sprintf("settings/billing/%07d", number), fmt.Sprintf("%048d", number)
		record.Entries = append(record.Entries, Entry{key, value, int64(1_000_000 + number), true})
	}
	var first Record
	if err := client.Call("Echo.Record", &record, &first); err != nil || !reflect.DeepEqual(first, record) {
		return nil, fmt.Errorf("the record differs: %v", err)
	}
	return func(payload []byte) ([]byte, error) {
		return payload, client.Call("Echo.Record", &record, new(Record))
	}, nil
}
