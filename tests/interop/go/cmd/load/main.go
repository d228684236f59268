// load puts one bounded load on a server and prints one line of JSON: what the calls took, and what they cost the
// server's process in CPU time and memory, from /proc.
//
// CPU is user and system time. Memory scenarios want a fresh server process for each run.
//
// `load compare` starts the servers itself, runs a fixed list of loads on one or two binaries in turns, and prints markdown.
// `load callers` does the same for the cost and the effect of token limits, traces and the audit log.
package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"proconsul.test/interop/counts"
	"proconsul.test/interop/peer"
)

// options are the command line's.
type options struct {
	addr string
	pid  int
	// otherPids are the other servers of a cluster, whose CPU time counts for calls too.
	otherPids []int
	scenario  string
	client    string
	keys      string
	conns     int
	inflight  int
	units     int
	anew      bool
	changing  bool
	own       bool
	returning bool
	refusals  bool
	others    int
	duration  time.Duration
	warmup    time.Duration
	settle    time.Duration
	grpcBy    string
	tls       secure
	// management is the token that makes token, which the calls bring.
	management, token string
}

// result is the line that is printed. What a scenario does not measure is left out.
type result struct {
	Scenario    string  `json:"scenario"`
	Client      string  `json:"client,omitempty"`
	TLS         string  `json:"tls,omitempty"`
	Conns       int     `json:"conns"`
	Inflight    int     `json:"inflight,omitempty"`
	Units       int     `json:"units,omitempty"`
	Seconds     float64 `json:"seconds,omitempty"`
	Ops         int64   `json:"ops,omitempty"`
	OpsPerS     float64 `json:"ops_per_s,omitempty"`
	P50us       float64 `json:"p50_us,omitempty"`
	P99us       float64 `json:"p99_us,omitempty"`
	MaxUs       float64 `json:"max_us,omitempty"`
	CPUus       float64 `json:"server_cpu_us_per_op,omitempty"`
	Cores       float64 `json:"server_cores,omitempty"`
	ClientUs    float64 `json:"client_cpu_us_per_op,omitempty"`
	RSSUnit     float64 `json:"rss_bytes_per_unit,omitempty"`
	WakeMs      float64 `json:"wake_all_ms,omitempty"`
	WakeP50     float64 `json:"wake_p50_ms,omitempty"`
	WakeCPU     float64 `json:"wake_cpu_us_per_unit,omitempty"`
	OtherCPU    float64 `json:"other_write_cpu_us,omitempty"`
	FirstMs     float64 `json:"first_ms,omitempty"`
	Changes     int     `json:"changes,omitempty"`
	LastMs      float64 `json:"last_event_ms,omitempty"`
	EventCPU    float64 `json:"event_cpu_us,omitempty"`
	StateMs     float64 `json:"last_state_ms,omitempty"`
	StateCPU    float64 `json:"state_cpu_us,omitempty"`
	PeakMB      float64 `json:"peak_rss_mb,omitempty"`
	ResidentMB  float64 `json:"rss_mb,omitempty"`
	AnonymousMB float64 `json:"anonymous_rss_mb,omitempty"`
	WritesPS    float64 `json:"writes_per_s,omitempty"`
	Error       string  `json:"error,omitempty"`

	// Counts are those of one event for one subscriber.
	Counts counts.Counts `json:"-"`
}

// scenarios by name. Each prepares its own data.
var scenarios = map[string]func(options, *result) error{
	"status-ping":   calls,
	"kv-get":        calls,
	"kv-put":        calls,
	"health":        calls,
	"catalog-fill":  fillCatalog,
	"catalog-write": catalogCalls,
	"list-services": catalogCalls,
	"topology":      catalogCalls,
	"accept":        accept,
	"parked":        parked,
	"subscribers":   subscribers,
	"grpc-features": calls,
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == "compare" {
		os.Exit(compare(os.Args[2:]))
	}
	if len(os.Args) > 1 && os.Args[1] == "callers" {
		os.Exit(callers(os.Args[2:]))
	}
	r, err := run(parse(os.Args[1:]))
	if err != nil {
		r.Error = err.Error()
	}
	if json.NewEncoder(os.Stdout).Encode(r) != nil || err != nil {
		os.Exit(1)
	}
}

// run puts one load on a server.
func run(o options) (result, error) {
	r := result{Scenario: o.scenario, TLS: o.tls.how, Conns: o.conns}
	err := scenarios[o.scenario](o, &r)
	return r, err
}

// parse reads the arguments of one load, and exits if they are wrong.
func parse(args []string) (o options) {
	set := flag.NewFlagSet("load", flag.ExitOnError)
	set.StringVar(&o.addr, "addr", "127.0.0.1:8300", "the server")
	set.IntVar(&o.pid, "server-pid", 0, "the server's process, for CPU and memory")
	set.StringVar(&o.scenario, "scenario", "status-ping", "one of "+strings.Join(slices.Sorted(maps.Keys(scenarios)), ", "))
	set.StringVar(&o.grpcBy, "grpc-by", grpcByPort, "grpc-*: port: -addr is a gRPC port, in TLS with -tls alpn; byte: it is the server port, and byte 8 comes first")
	set.StringVar(&o.client, "client", clientRaw, "raw: requests encoded beforehand, one writer and reader; hashicorp: its yamux and codec")
	set.StringVar(&o.keys, "keys", keysIdentical, "parked: identical or distinct")
	set.IntVar(&o.conns, "conns", 1, "connections; accept: workers; parked: sessions")
	set.IntVar(&o.inflight, "inflight", 1, "calls in flight on each connection")
	set.IntVar(&o.units, "n", 10000, "parked: queries; subscribers: subscriptions; catalog-fill and its calls: instances")
	set.BoolVar(&o.anew, "anew", false, "health: no request like the one before, so that no answer can be used again")
	set.BoolVar(&o.changing, "changing", false, "list-services, topology: an instance changes before each read; kv-put by HashiCorp's client: each write changes its key")
	set.BoolVar(&o.own, "own", false, "subscribers: a connection for each subscription")
	set.BoolVar(&o.returning, "returning", false, "subscribers: all come at once, with an index of before the server's restart")
	set.IntVar(&o.others, "others", 0, "parked: how many writes that concern no query are made before the one that does")
	set.DurationVar(&o.duration, "duration", 5*time.Second, "how long to measure")
	set.DurationVar(&o.warmup, "warmup", time.Second, "how long to load before")
	set.DurationVar(&o.settle, "settle", 4*time.Second, "how long to rest before memory is read")
	set.StringVar(&o.management, "management", "", "a management token. The calls of kv-get, kv-put and health get a token of their own by it")
	set.StringVar(&o.token, "token", "", "the token of those calls, without -management")
	set.BoolVar(&o.refusals, "refusals", false, "with HashiCorp's client: a call that a rate limit refuses counts as made")
	o.tls.flags(set)
	set.Parse(args)

	_, known := scenarios[o.scenario]
	if !slices.Contains([]string{tlsNone, tlsByte, tlsALPN}, o.tls.how) || (o.tls.how == tlsNone && o.tls.resume) {
		fmt.Fprintln(os.Stderr, "load: -tls is none, byte or alpn, and -resume is of the latter two; see -help")
		os.Exit(2)
	}
	if !known || o.conns < 1 || o.inflight < 1 || o.units < o.conns || o.others < 0 ||
		!slices.Contains([]string{grpcByPort, grpcByByte}, o.grpcBy) ||
		!slices.Contains([]string{clientRaw, clientHashicorp}, o.client) || !slices.Contains([]string{keysIdentical, keysDistinct}, o.keys) {
		fmt.Fprintln(os.Stderr, "load: no such scenario; see -help")
		os.Exit(2)
	}
	return o
}

const (
	clientRaw       = "raw"
	clientHashicorp = "hashicorp"
	keysIdentical   = "identical"
	keysDistinct    = "distinct"
)

// Keys and values that the scenarios read.
const (
	smallKey = "bench/small"
	watchKey = "bench/watch"
	otherKey = "bench/other"
	// The service that is asked for, and how many instances it has.
	serviceName      = "bench"
	serviceInstances = 100
)

var (
	smallValue = bytes.Repeat([]byte("v"), 64)
)

// writer is a connection for the data that a scenario needs.
func writer(o options) (*peer.Caller, error) {
	c, err := o.dialOnce(peer.ByteSingle, nil)
	if err != nil {
		return nil, err
	}
	return peer.NewCaller(c), c.SetDeadline(time.Now().Add(5 * time.Minute))
}

// request gives the call that worker i of a scenario repeats.
func request(o options, i int) (method string, args any) {
	switch o.scenario {
	case "kv-get":
		args := peer.Get(smallKey, 0, 0)
		args.Token = o.token
		return "KVS.Get", args
	case "kv-put":
		args := peer.Put(fmt.Sprintf("bench/put/%d", i), smallValue)
		args.Token = o.token
		return "KVS.Apply", args
	case "health":
		return "Health.ServiceNodes", instances(o)
	}
	return "Status.Ping", peer.Empty{}
}

// instances asks for the instances of the service. Anew, it has a number that is another each time, in a field that means nothing
// to a server.
func instances(o options) peer.ServiceSpecificRequest {
	args := peer.ServiceSpecificRequest{Datacenter: peer.Datacenter, ServiceName: serviceName}
	args.Token = o.token
	if o.anew {
		args.StaleIfError = time.Duration(binary.BigEndian.Uint64([]byte(serialMark)))
	}
	return args
}

// window is one stretch of measuring: what went by on both sides between its start and its end.
type window struct {
	pids           []int
	ops            int64
	server, client time.Duration
	at             time.Time
}

func open(ops int64, pids ...int) window {
	w := window{pids: pids, ops: ops, client: peer.CPU(os.Getpid()), at: time.Now()}
	for _, pid := range pids {
		w.server += peer.CPU(pid)
	}
	return w
}

func (w window) close(ops int64, r *result) {
	end := open(ops, w.pids...)
	seconds, server := end.at.Sub(w.at).Seconds(), end.server-w.server
	r.Seconds, r.Ops = seconds, ops-w.ops
	r.OpsPerS, r.Cores = float64(r.Ops)/seconds, server.Seconds()/seconds
	if r.Ops > 0 {
		r.CPUus = float64(server.Microseconds()) / float64(r.Ops)
		r.ClientUs = float64((end.client - w.client).Microseconds()) / float64(r.Ops)
	}
}

// settled rests, and gives the least memory seen in the second after.
func settled(pid int, rest time.Duration) int64 {
	time.Sleep(rest)
	return peer.LeastRSS(pid, time.Second, 0)
}
