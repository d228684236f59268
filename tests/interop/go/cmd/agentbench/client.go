package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"time"

	"proconsul.test/interop/agentproc"
)

const (
	ownServices = 20
	starts      = 7
	restSeconds = 60
)

// compareClients measures two client agents side by side in front of one server. Each has services with an HTTP check.
func compareClients(serverBinary string, binaries ...string) {
	behind := start(serverBinary)
	defer behind.Stop()
	behind.fill()
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer target.Close()
	var services strings.Builder
	for i := range ownServices {
		fmt.Fprintf(&services, "services { name = \"own%d\", port = 80, check { http = %q, interval = \"%ds\" } }\n", i, target.URL, checkSeconds)
	}

	// The agents of the last round stay for the other figures.
	agents := make([]*server, len(binaries))
	answering, registered := make([][]float64, len(binaries)), make([][]float64, len(binaries))
	for round := range starts {
		for i, binary := range binaries {
			node := fmt.Sprintf("client-%d-%d", i, round)
			agent := &server{agentproc.Launch(binary, services.String(), "-node", node, "-retry-join", behind.Gossip)}
			defer agent.Stop()
			answering[i] = append(answering[i], agent.Await("/v1/status/leader", "127.0.0.1", 1).Seconds()*1000)
			registered[i] = append(registered[i], agent.Await("/v1/catalog/node-services/"+node, `"own`, 2*ownServices).Seconds()*1000)
			if agents[i] = agent; round < starts-1 {
				agent.Put("/v1/agent/leave", "")
				agent.Stop()
			}
		}
	}
	row("start until a server answers through it, ms", each(answering, median))
	row("start until its 20 services are in the catalog, ms", each(registered, median))

	// Every check has run and is in the catalog by then.
	time.Sleep(2 * checkSeconds * time.Second)
	before := each(agents, func(s *server) float64 { return s.CPU().Seconds() })
	time.Sleep(restSeconds * time.Second)
	row("at rest, CPU ms a second", each(agents, func(s *server) float64 {
		return (s.CPU().Seconds() - before[slices.Index(agents, s)]) * 1000 / restSeconds
	}))
	resident := func(s *server) float64 { return float64(s.Resident()) / (1 << 20) }
	row("at rest, resident MiB", each(agents, resident))
	for _, m := range requests {
		row(m.name, alternate(m, agents))
	}
	row("after these requests, resident MiB", each(agents, resident))
}

func each[T any](items []T, figure func(T) float64) (figures []float64) {
	for _, item := range items {
		figures = append(figures, figure(item))
	}
	return figures
}
