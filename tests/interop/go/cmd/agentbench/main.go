// Command agentbench measures the CPU time and memory that the HTTP API, DNS and HTTP checks cost in proconsul and in Consul.
//
//	go run ./cmd/agentbench -proconsul PATH -consul PATH [-only server|client] [-rounds N] [-quick]
//
// The first table compares one server of each with a data directory, and the second a client agent of each in front of one Consul
// server. All run on free ports of 127.0.0.1. The figures come from /proc, so it needs Linux.
package main

import (
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/counts"
	"proconsul.test/interop/figures"
)

type server struct{ *agentproc.Server }

const (
	clients   = 16
	instances = 100
	waiters   = 5000
	checks    = 1000
)

// Lengths of the measurements, which -rounds and -quick change.
var (
	rounds        = 3
	roundLength   = time.Second
	checkInterval = 10 * time.Second
)

// syncTime is the time that an agent gets to write the first results of its checks to the catalog.
const syncTime = 3 * time.Second

// A measurement returns one figure of one server.
type measurement struct {
	name string
	run  func(*server) float64
}

// requests are measured on servers and on client agents.
var requests = []struct {
	name string
	// connect makes one client, and returns the function that sends a request.
	connect func(*server) func()
}{
	{"HTTP key read", func(s *server) func() { return s.getter("/v1/kv/a") }},
	{"HTTP health of 100 instances", func(s *server) func() { return s.getter("/v1/health/service/web") }},
	{"DNS over UDP, 3 instances", (*server).resolver},
}

// ofServers are measured once, on new servers of both programs at the same time.
var ofServers = []measurement{
	{"5,000 blocking queries, a connection each: memory each, bytes", waitingQuery},
	{"1,000 HTTP checks every 10 s: CPU, ms per second", httpChecks},
}

func main() {
	ours, theirs := flag.String("proconsul", "", "proconsul binary"), flag.String("consul", "", "Consul binary")
	only := flag.String("only", "", "one table: server or client")
	flag.IntVar(&rounds, "rounds", rounds, "rounds of requests, and starts of a client agent; the tables show medians")
	quick := flag.Bool("quick", false, "two short rounds, and checks every 2 s")
	flag.Parse()
	if *ours == "" || *theirs == "" || rounds < 1 || !slices.Contains([]string{"", "server", "client"}, *only) {
		flag.Usage()
		os.Exit(2)
	}
	if *quick {
		rounds, roundLength, checkInterval = 2, 300*time.Millisecond, 2*time.Second
	}
	agentproc.StopOnSignal()
	exitCode := 0
	try := func(name string, part func()) {
		defer agentproc.StopAll()
		if !agentproc.Try(name, part) {
			exitCode = 1
		}
	}
	if *only != "client" {
		figures.Head("one server", "Consul")
		try("requests", func() { compareRequests(startAll(*ours, *theirs)) })
		for _, m := range ofServers {
			try(m.name, func() { figures.Row(m.name, together(m.run, startAll(*ours, *theirs))) })
		}
		fmt.Println()
	}
	if *only != "server" {
		figures.Head("client agent", "Consul")
		try("client agent", func() { compareClients(*theirs, *ours, *theirs) })
		fmt.Println()
	}
	os.Exit(exitCode)
}

// startAll returns a new server of each binary, with the data that the requests read.
func startAll(binaries ...string) []*server {
	servers := make([]*server, len(binaries))
	agentproc.Together(len(binaries), func(i int) {
		servers[i] = &server{agentproc.Start(binaries[i])}
		servers[i].fill()
	})
	return servers
}

// together measures processes at the same time. It suits loads that leave the machine mostly idle.
func together(measure func(*server) float64, servers []*server) []float64 {
	measured := make([]float64, len(servers))
	agentproc.Together(len(servers), func(i int) { measured[i] = measure(servers[i]) })
	return measured
}

// compareRequests measures each kind of request in alternating rounds, and prints the median of each process.
func compareRequests(servers []*server) {
	for _, request := range requests {
		measured := make([][]counts.Cost, len(servers))
		for range rounds {
			for i, s := range servers {
				measured[i] = append(measured[i], s.costOfCall(request.connect))
			}
		}
		medians := func(figure func(counts.Cost) float64) []float64 {
			return figures.Each(measured, func(costs []counts.Cost) float64 { return figures.Median(figures.Each(costs, figure)) })
		}
		figures.Row(request.name+": CPU, µs", medians(func(c counts.Cost) float64 { return c.CPUMicroseconds }))
		for _, kind := range counts.Kinds {
			figures.RowUnlessZero(request.name+": "+kind.Name, medians(func(c counts.Cost) float64 { return kind.Of(c.Counts) }))
		}
	}
}

func (s *server) fill() {
	s.Put("/v1/kv/a", "value")
	for i := range instances + 3 {
		service := map[bool]string{true: "web", false: "db"}[i < instances]
		s.Put("/v1/catalog/register", fmt.Sprintf(`{"Node": "n%[1]d", "Address": "10.0.0.%[1]d",
			"Service": {"Service": %[2]q, "Port": 80, "Tags": ["v1"]},
			"Check": {"Name": "alive", "Status": "passing", "ServiceID": %[2]q}}`, i, service))
	}
}

// costOfCall runs the calls of several clients for one round.
func (s *server) costOfCall(connect func(*server) func()) counts.Cost {
	// Each client makes its first call before the round, so that connecting does not count.
	connected := make([]func(), clients)
	for i := range connected {
		connected[i] = connect(s)
		connected[i]()
	}
	return counts.Measure(counts.Calls(connected, roundLength), s.PID())
}

func (s *server) getter(path string) func() {
	client := &http.Client{Transport: &http.Transport{DisableCompression: true, ResponseHeaderTimeout: time.Minute}}
	return func() {
		response := agentproc.Must(client.Get("http://" + s.HTTP + path))
		defer response.Body.Close()
		if agentproc.Must(io.Copy(io.Discard, response.Body)) < 50 || response.StatusCode != http.StatusOK {
			panic(path + ": " + response.Status)
		}
	}
}

func (s *server) resolver() func() {
	query := []byte("\x00\x01\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x02db\x07service\x06consul\x00\x00\x01\x00\x01")
	conn, response := agentproc.Must(net.Dial("udp", s.DNS)), make([]byte, 512)
	return func() {
		agentproc.Must(conn.Write(query))
		agentproc.Must(0, conn.SetReadDeadline(time.Now().Add(5*time.Second)))
		if agentproc.Must(conn.Read(response)) < 12 || response[7] != 3 {
			panic("the DNS response does not have 3 answers")
		}
	}
}

// waitingQuery returns the resident memory that one blocking query adds, with its connection. Each waits for another key.
func waitingQuery(s *server) float64 {
	time.Sleep(3 * time.Second)
	before := s.Resident()
	for i := range waiters {
		conn := agentproc.Must(net.Dial("tcp", s.HTTP))
		defer conn.Close()
		agentproc.Must(fmt.Fprintf(conn, "GET /v1/kv/k%d?index=999999&wait=5m HTTP/1.1\r\nHost: a\r\n\r\n", i))
		time.Sleep(500 * time.Microsecond)
	}
	time.Sleep(5 * time.Second)
	return float64(s.Resident()-before) / waiters
}

func httpChecks(s *server) float64 {
	var probes atomic.Int64
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { probes.Add(1) }))
	defer target.Close()
	for i := range checks {
		s.Put("/v1/agent/check/register", fmt.Sprintf(`{"Name": "c%d", "HTTP": %q, "Interval": "%s"}`, i, target.URL, checkInterval))
	}
	// Every check has run and is in the catalog by then.
	time.Sleep(checkInterval + syncTime)
	defer s.Stop()
	probed := probes.Load()
	cpu := s.cpuPerSecond(checkInterval)
	if got := probes.Load() - probed; got < checks*9/10 {
		panic(fmt.Sprint("only ", got, " probes arrived"))
	}
	return cpu
}

// cpuPerSecond waits, and returns the milliseconds of CPU time that the process has used in each second.
func (s *server) cpuPerSecond(wait time.Duration) float64 {
	before := s.CPU()
	time.Sleep(wait)
	return (s.CPU() - before).Seconds() * 1000 / wait.Seconds()
}
