// Command agentbench measures the CPU time and memory that the HTTP API, DNS and HTTP checks cost in proconsul and in Consul.
//
//	go run ./cmd/agentbench -proconsul PATH -consul PATH [-only server|client]
//
// The first table compares one server of each with a data directory, and the second a client agent of each in front of one Consul
// server. All run on free ports of 127.0.0.1. The figures come from /proc, so it needs Linux.
package main

import (
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"proconsul.test/interop/agentproc"
)

type server struct{ *agentproc.Server }

func start(binary string) *server { return &server{agentproc.Start(binary)} }

const (
	clients      = 16
	instances    = 100
	waiters      = 5000
	checks       = 1000
	checkSeconds = 10
)

// A measurement returns one figure of one server.
type measurement struct {
	name   string
	rounds int
	run    func(*server) float64
}

// requests are measured on servers and on client agents.
var requests = []measurement{
	{"key read, CPU µs", 3, func(s *server) float64 { return s.cpuPerCall(s.getter("/v1/kv/a")) }},
	{"health of 100 instances, CPU µs", 3, func(s *server) float64 { return s.cpuPerCall(s.getter("/v1/health/service/web")) }},
	{"DNS answer for 3 instances, CPU µs", 3, func(s *server) float64 { return s.cpuPerCall(s.resolver) }},
}

var ofServers = []measurement{
	{"waiting query, bytes", 1, waitingQuery},
	{"1,000 HTTP checks at 10 s, CPU ms a second", 1, httpChecks},
}

func main() {
	ours, theirs := flag.String("proconsul", "", "proconsul binary"), flag.String("consul", "", "Consul binary")
	only := flag.String("only", "", "one table: server or client")
	flag.Parse()
	if *ours == "" || *theirs == "" {
		log.Fatal("give -proconsul and -consul")
	}
	const header = " | proconsul | Consul | ratio |\n|---|--:|--:|--:|"
	if *only != "client" {
		fmt.Println("| server" + header)
		for _, m := range slices.Concat(requests, ofServers) {
			row(m.name, compare(m, *ours, *theirs))
		}
	}
	if *only != "server" {
		fmt.Println("\n| client agent" + header)
		compareClients(*theirs, *ours, *theirs)
	}
}

func row(name string, figures []float64) {
	fmt.Printf("| %s | %.1f | %.1f | 1/%.1f |\n", name, figures[0], figures[1], figures[1]/figures[0])
}

// compare measures a new server of each binary.
func compare(m measurement, binaries ...string) []float64 {
	var servers []*server
	for _, binary := range binaries {
		s := start(binary)
		defer s.Stop()
		s.fill()
		servers = append(servers, s)
	}
	return alternate(m, servers)
}

// alternate measures processes in alternating rounds, and returns the median of each.
func alternate(m measurement, servers []*server) []float64 {
	figures := make([][]float64, len(servers))
	for range m.rounds {
		for i, s := range servers {
			figures[i] = append(figures[i], m.run(s))
		}
	}
	return each(figures, median)
}

func median(figures []float64) float64 {
	slices.Sort(figures)
	return figures[len(figures)/2]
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

// cpuPerCall runs the calls of several clients for two seconds. `connect` makes one client.
func (s *server) cpuPerCall(connect func() func()) float64 {
	var calls atomic.Int64
	var group sync.WaitGroup
	before, end := s.CPU(), time.Now().Add(2*time.Second)
	for range clients {
		group.Add(1)
		go func() {
			defer group.Done()
			for call := connect(); time.Now().Before(end); calls.Add(1) {
				call()
			}
		}()
	}
	group.Wait()
	return float64((s.CPU() - before).Microseconds()) / float64(calls.Load())
}

func (s *server) getter(path string) func() func() {
	return func() func() {
		client := &http.Client{Transport: &http.Transport{DisableCompression: true}}
		return func() {
			response := agentproc.Must(client.Get("http://" + s.HTTP + path))
			defer response.Body.Close()
			if agentproc.Must(io.Copy(io.Discard, response.Body)) < 50 || response.StatusCode != http.StatusOK {
				panic(path + ": " + response.Status)
			}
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
		s.Put("/v1/agent/check/register", fmt.Sprintf(`{"Name": "c%d", "HTTP": %q, "Interval": "%ds"}`, i, target.URL, checkSeconds))
	}
	// Every check has run and is in the catalog by then.
	time.Sleep(2 * checkSeconds * time.Second)
	before, probed := s.CPU(), probes.Load()
	time.Sleep(2 * checkSeconds * time.Second)
	if got := probes.Load() - probed; got < 2*checks*9/10 {
		panic(fmt.Sprint("only ", got, " probes arrived"))
	}
	defer s.Stop()
	return (s.CPU() - before).Seconds() * 1000 / (2 * checkSeconds)
}
