// Command raftserver is a key-value server on hashicorp/raft and raft-boltdb, with Consul's settings of both.
// Package control describes its use.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"proconsul.test/raft/control"
)

// Consul's settings.
const (
	pooledConnections = 3
	transportTimeout  = 10 * time.Second
	cachedEntries     = 512
	keptSnapshots     = 2
)

func main() {
	var settings control.Settings
	if len(os.Args) != 2 || json.Unmarshal([]byte(os.Args[1]), &settings) != nil {
		log.Fatal("usage: raftserver SETTINGS, in the JSON of control.Settings")
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	listener := must(net.Listen("tcp", settings.Listen))
	streams := &streams{listener, make(chan net.Conn)}
	server := start(settings, streams)
	fmt.Println(listener.Addr())
	for {
		go route(must(listener.Accept()), streams, server)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func start(settings control.Settings, streams *streams) *server {
	logger := hclog.New(&hclog.LoggerOptions{Level: hclog.Info})
	timeout := time.Duration(settings.TimeoutMs) * time.Millisecond
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(settings.ID)
	config.Logger = logger
	config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = timeout, timeout, timeout/2
	config.ShutdownOnRemove = false
	config.SnapshotThreshold = math.MaxUint64
	config.TrailingLogs = settings.TrailingLogs

	network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: streams, MaxPool: pooledConnections, Timeout: transportTimeout, Logger: logger,
	})
	var transport raft.Transport = network
	if settings.SerialHeartbeats {
		transport = serialHeartbeats{network}
	}
	snapshots := must(raft.NewFileSnapshotStoreWithLogger(settings.Directory, keptSnapshots, logger))
	store := must(raftboltdb.NewBoltStore(filepath.Join(settings.Directory, "raft.db")))
	machine := &machine{state: newState()}
	node := must(raft.NewRaft(config, machine, must(raft.NewLogCache(cachedEntries, store)), store, snapshots, transport))
	machine.replaced.Store(0)
	return &server{node, machine, store}
}

// serialHeartbeats leaves heartbeats to the main loop. On the fast path a heartbeat changes the term while a deposed
// leader still appends, which gives two different entries the same index and term.
type serialHeartbeats struct{ *raft.NetworkTransport }

func (serialHeartbeats) SetHeartbeatHandler(func(raft.RPC)) {}

func route(conn net.Conn, streams *streams, server *server) {
	var first [1]byte
	_, _ = io.ReadFull(conn, first[:]) // a failure leaves 0, which has no route
	switch first[0] {
	case control.RaftByte:
		streams.accepted <- conn
	case control.ControlByte:
		server.serve(conn)
	default:
		conn.Close()
	}
}

// streams are the connections with Raft's type byte, as on Consul's server port.
type streams struct {
	net.Listener
	accepted chan net.Conn
}

func (s *streams) Accept() (net.Conn, error) { return <-s.accepted, nil }

func (s *streams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", string(address), timeout)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write([]byte{control.RaftByte}); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}
