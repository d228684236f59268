// Package control is the protocol between raftdriver and its servers: raftserver, and the example kv_server of crates/raft.
//
// A server takes Settings as JSON in its only argument, prints its address, and runs until its standard input ends.
// The first byte of a connection selects Raft or control. Control is a Request and a Reply in turn, each a line of JSON.
package control

// First bytes of a connection.
const (
	RaftByte    = 1
	ControlByte = 'C'
)

// Settings of a server. It takes a snapshot only on request.
type Settings struct {
	ID           string `json:"id"`
	Listen       string `json:"listen"`
	Directory    string `json:"directory"`
	TimeoutMs    int64  `json:"timeout_ms"`
	TrailingLogs uint64 `json:"trailing_logs"`
	// SegmentBytes is the size of the Rust server's log files; 0 is its default.
	SegmentBytes uint64 `json:"segment_bytes,omitempty"`
	// SerialHeartbeats turns hashicorp/raft's fast path for heartbeats off.
	SerialHeartbeats bool `json:"serial_heartbeats"`
}

// Server is a member of a configuration.
type Server struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
}

// Request is an operation with its arguments.
//
//	Op         arguments                        reply
//	status                                      Leads, Term, Index (last applied command), Replaced, Servers
//	bootstrap  Servers
//	set        Key, Value, Extensions           Index
//	get        Key                              Value, by a consistent read
//	add        Server
//	demote     Server
//	remove     Server
//	transfer   Server
//	snapshot
//	restore    Index, Count, Bytes              (the state becomes Count keys "restored/N", each with Bytes times "r")
//	state                                       Index, Chain, Values
//	entries    Index, Count                     Entries: up to Count without a gap, the last of which has Index
type Request struct {
	Op         string   `json:"op"`
	Key        string   `json:"key"`
	Value      string   `json:"value"`
	Extensions string   `json:"extensions"`
	Server     Server   `json:"server"`
	Servers    []Server `json:"servers,omitempty"`
	Index      uint64   `json:"index"`
	Count      int      `json:"count"`
	Bytes      int      `json:"bytes"`
}

// Reply is the result of a Request, or its Error.
type Reply struct {
	Error string `json:"error"`
	Leads bool   `json:"leads"`
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
	// Replaced counts the snapshots that have replaced the state since the server printed its address.
	Replaced int64             `json:"replaced"`
	Servers  []Server          `json:"servers"`
	Value    string            `json:"value"`
	Values   map[string]string `json:"values"`
	// Chain is the CRC-32 of index, data and extensions of all commands, in their order.
	Chain   uint32  `json:"chain"`
	Entries []Entry `json:"entries"`
}

// Entry has every field of a log entry. Data and Extensions are in hex.
type Entry struct {
	Index      uint64 `json:"index"`
	Term       uint64 `json:"term"`
	Kind       uint8  `json:"kind"`
	Data       string `json:"data"`
	Extensions string `json:"extensions"`
	Seconds    int64  `json:"seconds"`
	Nanos      int    `json:"nanos"`
}
