package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"log"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// machine applies commands of the form KEY=VALUE.
type machine struct {
	mu       sync.Mutex
	state    *state
	replaced atomic.Int64
}

// state is the content of a snapshot: a header, then each pair as a command behind its length in 32 bits. Numbers are big-endian.
type state struct {
	index  uint64 // of the last command
	chain  uint32
	values map[string][]byte
}

type header struct {
	Index uint64
	Chain uint32
	Pairs uint64
}

func newState() *state { return &state{values: map[string][]byte{}} }

func (s *state) set(command []byte) {
	key, value, _ := bytes.Cut(command, []byte("="))
	s.values[string(key)] = value
}

func (m *machine) Apply(entry *raft.Log) any {
	if entry.Extensions != nil && len(entry.Extensions) == 0 {
		log.Fatalf("entry %d has empty extensions, which go-raftchunking takes for a chunk", entry.Index)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, part := range [][]byte{binary.BigEndian.AppendUint64(nil, entry.Index), entry.Data, entry.Extensions} {
		m.state.chain = crc32.Update(m.state.chain, crc32.IEEETable, part)
	}
	m.state.index = entry.Index
	m.state.set(entry.Data)
	return nil
}

func (m *machine) get(key string) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.values[key]
}

func (m *machine) index() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.index
}

func (m *machine) copy() *state {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &state{m.state.index, m.state.chain, maps.Clone(m.state.values)}
}

func (m *machine) Snapshot() (raft.FSMSnapshot, error) { return m.copy(), nil }

func (m *machine) Restore(from io.ReadCloser) error {
	in := bufio.NewReader(from)
	var head header
	if err := binary.Read(in, binary.BigEndian, &head); err != nil {
		return err
	}
	read := &state{head.Index, head.Chain, map[string][]byte{}}
	for range head.Pairs {
		var length uint32
		if err := binary.Read(in, binary.BigEndian, &length); err != nil {
			return err
		}
		command := make([]byte, length)
		if _, err := io.ReadFull(in, command); err != nil {
			return err
		}
		read.set(command)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = read
	m.replaced.Add(1)
	return nil
}

func (s *state) write(to io.Writer) error {
	out := bufio.NewWriter(to) // keeps the first error for Flush
	_ = binary.Write(out, binary.BigEndian, header{s.index, s.chain, uint64(len(s.values))})
	for key, value := range s.values {
		_ = binary.Write(out, binary.BigEndian, uint32(len(key)+1+len(value)))
		_, _ = out.WriteString(key + "=")
		_, _ = out.Write(value)
	}
	return out.Flush()
}

// size is the number of bytes that write writes.
func (s *state) size() int64 {
	size := binary.Size(header{})
	for key, value := range s.values {
		size += 4 + len(key) + 1 + len(value)
	}
	return int64(size)
}

func (s *state) Persist(sink raft.SnapshotSink) error { return s.write(sink) }

func (s *state) Release() {}
