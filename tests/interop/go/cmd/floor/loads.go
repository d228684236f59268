package main

import (
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/counts"
)

const (
	agents = 1000
	// readers is the number of clients in cmd/agentbench.
	readers = 16

	keyWriteBytes     = 300
	registrationBytes = 1000
	eventBytes        = 800
)

var loads = []load{
	// The rates and the events of a write are those of cmd/datacenter with 1,000 agents.
	{"a write of the deployment, with its deliveries", datacenter(200, 2), true},
	{"a write when a zone fails, with its deliveries", datacenter(45, 13), true},
	{"durable key write 1x1", writers(1, 1), false},
	{"durable key write 4x16", writers(4, 16), false},
	{"an event for a subscriber", events, false},
	{"HTTP key read on a server", reads(0, getter, 0, 400), false},
	{"HTTP key read through a client agent", reads(1, getter, 300, 400), false},
	{"health of 100 instances through a client agent", reads(1, getter, 110_000, 67_000), false},
	{"DNS through a client agent", reads(1, resolver, 3300, 100), false},
}

// subscribers connects one subscriber for each agent, spread over the servers, and returns a function that waits for so many events.
func (s *site) subscribers(servers []*process) (await func(events int)) {
	arrived := make(chan struct{}, 1<<20)
	for i := range agents {
		subscriber := s.link(servers[i%len(servers)])
		subscriber.call(subscribe, eventBytes, 0)
		go func() {
			for subscriber.receive() == nil {
				arrived <- struct{}{}
			}
		}()
	}
	return func(events int) {
		for limit := time.After(patience); events > 0; events-- {
			select {
			case <-arrived:
			case <-limit:
				panic(fmt.Sprint(events, " events have not arrived"))
			}
		}
	}
}

// datacenter writes at a fixed rate a second, through each of three servers in turn. A write causes so many events on each server.
func datacenter(rate, eventsEach int) func(*site) ([]*process, func() int) {
	return func(s *site) ([]*process, func() int) {
		servers := s.start(2)
		await := s.subscribers(servers)
		var links []*link
		for i := range 10 * len(servers) {
			links = append(links, s.link(servers[i%len(servers)]))
		}
		return servers, func() int {
			begun, writes := time.Now(), int(2*roundLength.Seconds()*float64(rate))
			agentproc.Together(len(links), func(first int) {
				for i := first; i < writes; i += len(links) {
					time.Sleep(time.Until(begun.Add(time.Duration(i) * time.Second / time.Duration(rate))))
					links[first].call(write, eventsEach, registrationBytes)
				}
			})
			await(writes * eventsEach * len(servers))
			return writes
		}
	}
}

// writers keeps so many writes in flight on each of several connections to the leader of three servers.
func writers(connections, inFlight int) func(*site) ([]*process, func() int) {
	return func(s *site) ([]*process, func() int) {
		servers := s.start(2)
		var links []*link
		for range connections {
			links = append(links, s.link(servers[0]))
		}
		return servers, func() int {
			var writes atomic.Int64
			end := time.Now().Add(roundLength)
			agentproc.Together(connections, func(i int) {
				for range inFlight {
					links[i].send(write, 0, keyWriteBytes)
				}
				for left := inFlight; left > 0; writes.Add(1) {
					agentproc.Must(0, links[i].receive())
					if time.Now().Before(end) {
						links[i].send(write, 0, keyWriteBytes)
					} else {
						left--
					}
				}
			})
			return int(writes.Load())
		}
	}
}

// events writes again whenever all subscribers of one server have the event.
func events(s *site) ([]*process, func() int) {
	servers := s.start(0)
	await, writer := s.subscribers(servers), s.link(servers[0])
	return servers, func() (delivered int) {
		for end := time.Now().Add(roundLength); time.Now().Before(end); delivered += agents {
			writer.call(write, agents, registrationBytes)
			await(agents)
		}
		return delivered
	}
}

// A reader makes one client of a process, whose requests name the lengths of the server's reply and of the response.
type reader func(s *site, to *process, lengths string) func()

// reads measures the last of the processes: the server, or the one client agent in front of it.
func reads(clientAgents int, connect reader, replyBytes, responseBytes int) func(*site) ([]*process, func() int) {
	return func(s *site) ([]*process, func() int) {
		measured := s.start(clientAgents)[clientAgents:]
		var clients []func()
		for i := range readers {
			clients = append(clients, connect(s, measured[0], fmt.Sprintf("/%d/%d/", replyBytes, responseBytes)))
			clients[i]()
		}
		return measured, counts.Calls(clients, roundLength)
	}
}

func getter(_ *site, to *process, lengths string) func() {
	client := &http.Client{Transport: &http.Transport{DisableCompression: true, ResponseHeaderTimeout: patience}}
	return func() {
		response := agentproc.Must(client.Get("http://" + to.http + lengths))
		defer response.Body.Close()
		agentproc.Must(io.Copy(io.Discard, response.Body))
	}
}

func resolver(s *site, to *process, lengths string) func() {
	conn, response := s.dial("udp", to.udp), make([]byte, 512)
	return func() {
		agentproc.Must(conn.Write([]byte(lengths)))
		agentproc.Must(conn.Read(response))
	}
}
