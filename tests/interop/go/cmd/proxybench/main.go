// Command proxybench measures what connected proxies cost in proconsul and in Consul.
//
//	go run ./cmd/proxybench -proconsul PATH -consul PATH [-proxies 500,5000] [-rounds N] [-quick]
//
// Each is one server with a data directory and without ACLs. Every service has 10 instances on nodes of their own, and every sidecar
// has 5 TCP upstreams and a connection of its own. The figures come from /proc, so it needs Linux.
package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"log"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/figures"
)

const (
	instances = 10
	upstreams = 5
	// Consul needs minutes for 5,000 proxies on a small machine.
	patience = 15 * time.Minute
	// Time for which the CPU of a server without changes is measured.
	rest = 10 * time.Second
)

var figureNames = []string{
	"memory for each proxy, KiB",
	"connecting: CPU for each proxy, ms",
	"connecting: time until the last is configured, ms",
	"a wildcard intention: CPU, ms",
	"a wildcard intention: time until the last has it, ms",
	"a root rotation: CPU, ms",
	"a root rotation: CPU minus the idle CPU of the same period, ms",
}

func main() {
	ours, theirs := flag.String("proconsul", "", "proconsul binary"), flag.String("consul", "", "Consul binary; without it only proconsul is measured")
	counts := flag.String("proxies", "500,5000", "numbers of proxies, each a multiple of 10")
	rounds := flag.Int("rounds", 1, "rounds, each with a new server of each binary; the table shows medians")
	quick := flag.Bool("quick", false, "one round with 50 proxies")
	flag.Parse()
	if *ours == "" || *rounds < 1 {
		log.Fatal("give -proconsul, and at least one round")
	}
	if *quick {
		*counts, *rounds = "50", 1
	}
	binaries := []string{*ours}
	if *theirs != "" {
		binaries = append(binaries, *theirs)
	}
	agentproc.StopOnSignal()
	for _, text := range strings.Split(*counts, ",") {
		count, err := strconv.Atoi(text)
		if err != nil || count < 2*instances || count%instances != 0 {
			log.Fatalf("-proxies: %q is not a multiple of 10 from 20 upwards", text)
		}
		compare(binaries, count, *rounds)
	}
}

// compare prints the table for one number of proxies.
func compare(binaries []string, count, rounds int) {
	// The figures by binary and round.
	measured := make([][][]float64, len(binaries))
	for range rounds {
		for i, binary := range binaries {
			measured[i] = append(measured[i], measure(binary, count))
		}
	}
	figures.Head(fmt.Sprint(count, " proxies"), "Consul")
	for row, name := range figureNames {
		figures.Row(name, figures.Each(measured, func(rounds [][]float64) float64 {
			return figures.Median(figures.Each(rounds, func(round []float64) float64 { return round[row] }))
		}))
	}
	fmt.Println()
}

// measure returns the figures of one new server, in the order of figureNames.
func measure(binary string, count int) []float64 {
	s := agentproc.Start(binary)
	defer s.Stop()
	// The default of 50 signatures a second would pace the connecting, and not the server's cost.
	s.Await("/v1/connect/ca/roots", "BEGIN CERTIFICATE", 1)
	s.Put("/v1/connect/ca/configuration", `{"Provider": "consul", "Config": {"CSRMaxPerSecond": 0}}`)
	register(s, count)
	time.Sleep(3 * time.Second)
	term, idle, cpu, start := s.Term(), s.Resident(), s.CPU(), time.Now()

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var progress progress
	for i := range count {
		p := proxy{number: i, upstreams: min(upstreams, count/instances-1), progress: &progress}
		go p.run(ctx, s.GRPC)
		// The backlog of the listening socket is finite.
		time.Sleep(200 * time.Microsecond)
	}
	connecting := progress.await(&progress.configured, count).Sub(start)
	connectCPU, memory := s.CPU()-cpu, s.Resident()-idle

	cpu, start = s.CPU(), time.Now()
	s.Put("/v1/config", `{"Kind": "service-intentions", "Name": "*", "Sources": [{"Name": "`+marker+`", "Action": "deny"}]}`)
	spreading := progress.await(&progress.updated, count).Sub(start)
	intentionCPU := s.CPU() - cpu

	// Another key makes a new root. Both programs spread the renewals of the leaves over 30 s, so the time says nothing.
	rotation := fmt.Sprintf(`{"Provider": "consul", "Config": {"CSRMaxPerSecond": 0, "PrivateKey": %q}}`, newKey())
	cpu, start = s.CPU(), time.Now()
	s.Put("/v1/connect/ca/configuration", rotation)
	progress.await(&progress.renewed, count)
	rotationCPU, rotating := s.CPU()-cpu, time.Since(start)
	cpu, start = s.CPU(), time.Now()
	time.Sleep(rest)
	restCPU := time.Duration(float64(s.CPU()-cpu) * rotating.Seconds() / time.Since(start).Seconds())

	ms := func(d time.Duration) float64 { return d.Seconds() * 1000 }
	if elections := s.Term() - term; elections > 0 {
		log.Printf("%s had %d elections under %d proxies", binary, elections, count)
	}
	n := float64(count)
	return []float64{float64(memory) / 1024 / n, ms(connectCPU) / n, ms(connecting), ms(intentionCPU), ms(spreading), ms(rotationCPU), ms(rotationCPU - restCPU)}
}

// newKey returns a key of the CA's default type, in PEM.
func newKey() []byte {
	key := agentproc.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	return pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: agentproc.Must(x509.MarshalECPrivateKey(key))})
}

// register writes the sidecars to the catalog. Nothing dials their addresses.
func register(s *agentproc.Server, count int) {
	services := count / instances
	var group sync.WaitGroup
	for instance := range instances {
		group.Add(1)
		go func() {
			defer group.Done()
			for service := range services {
				var targets []string
				for step := range min(upstreams, services-1) {
					targets = append(targets, fmt.Sprintf(`{"DestinationName": "s%d", "LocalBindPort": %d}`, (service+step+1)%services, 5000+step))
				}
				i := service*instances + instance
				s.Put("/v1/catalog/register", fmt.Sprintf(`{"Node": "n%d", "Address": "%s", "Service": {
					"ID": "sidecar", "Service": "s%[3]d-sidecar-proxy", "Kind": "connect-proxy", "Address": "%[2]s", "Port": 20000,
					"Proxy": {"DestinationServiceName": "s%[3]d", "LocalServicePort": 8080, "Upstreams": [%s]}}}`,
					i, address(i), service, strings.Join(targets, ",")))
			}
		}()
	}
	group.Wait()
}

// A milestone counts the proxies that have reached a state.
type milestone struct {
	proxies atomic.Int64
	latest  atomic.Pointer[time.Time]
}

func (m *milestone) reach() {
	now := time.Now()
	m.latest.Store(&now)
	m.proxies.Add(1)
}

type progress struct {
	configured, updated, renewed milestone
	responses                    atomic.Int64
	failure                      atomic.Pointer[error]
}

// await waits until all proxies have reached the milestone and no response has come for a second. It returns when the last arrived.
func (p *progress) await(m *milestone, count int) time.Time {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); {
		responses := p.responses.Load()
		time.Sleep(time.Second)
		if err := p.failure.Load(); err != nil {
			panic(*err)
		}
		if m.proxies.Load() == int64(count) && p.responses.Load() == responses {
			return *m.latest.Load()
		}
	}
	panic(fmt.Sprint("only ", m.proxies.Load(), " of ", count, " proxies got their configuration"))
}
