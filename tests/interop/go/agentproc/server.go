// Package agentproc runs proconsul or Consul for a benchmark, and reads its CPU time and memory.
package agentproc

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"proconsul.test/interop/peer"
)

// Production is the Raft timing that Consul's documentation recommends for production. It also shortens the first election.
const Production = "performance { raft_multiplier = 1 }\n"

// patience limits the time that a process may take to reach a state, or to respond.
const patience = time.Minute

var client = &http.Client{Timeout: patience}

// Server is a process of proconsul or Consul: a server, or a client agent.
type Server struct {
	env     []string
	process *exec.Cmd
	exited  chan struct{}
	// output has the end of the process's standard output, where Consul logs. It may be read once the process has exited.
	output *tail
	dir    string
	// releasePorts may be called again.
	releasePorts func()
	// Addresses of its listeners.
	HTTP, DNS, RPC, Gossip, GRPC string
	// Token is sent with HTTP requests.
	Token   string
	started time.Time
}

// Start returns a server that is in its own catalog.
func Start(binary string) *Server {
	s := Launch(binary, Production, "-server", "-bootstrap")
	s.Await("/v1/catalog/service/consul", "ServiceID", 1)
	return s
}

// Launch starts an agent on free ports, with more configuration in HCL and more flags.
func Launch(binary, more string, flags ...string) *Server {
	return LaunchWith(nil, binary, more, flags...)
}

// LaunchWith does the same as Launch, with further variables in the environment.
func LaunchWith(env []string, binary, more string, flags ...string) *Server {
	web, dns, rpc, lan, wan, grpc := reservePort(), reservePort(), reservePort(), reservePort(), reservePort(), reservePort()
	config := fmt.Sprintf(`ports { http = %d, dns = %d, server = %d, serf_lan = %d, serf_wan = %d, grpc = %d, grpc_tls = -1 }
		disable_update_check = true, log_level = "error", limits { http_max_conns_per_client = 6000 }`,
		web.number, dns.number, rpc.number, lan.number, wan.number, grpc.number)
	s := &Server{env: env, dir: Must(os.MkdirTemp("", "bench")), HTTP: web.address(), DNS: dns.address(), RPC: rpc.address(), Gossip: lan.address(), GRPC: grpc.address()}
	s.releasePorts = sync.OnceFunc(func() {
		for _, port := range []reservedPort{web, dns, rpc, lan, wan, grpc} {
			port.release()
		}
	})
	args := append([]string{"agent", "-bind", "127.0.0.1", "-data-dir", s.dir, "-hcl", config + "\n" + more}, flags...)
	s.spawn(binary, args)
	return s
}

func (s *Server) spawn(binary string, args []string) {
	process, exited := exec.Command(binary, args...), make(chan struct{})
	s.output = new(tail)
	process.Stdout, process.Stderr, process.SysProcAttr = s.output, os.Stderr, DiesWithParent()
	process.Env = append(os.Environ(), s.env...)
	s.started = time.Now()
	if err := process.Start(); err != nil {
		s.release()
		panic(err)
	}
	s.process, s.exited = process, exited
	running.Store(s, nil)
	go func() {
		_ = process.Wait()
		close(exited)
	}()
}

// tailBytesMax is enough for the last few lines of a log.
const tailBytesMax = 2048

// tail keeps the last bytes that were written to it.
type tail []byte

func (t *tail) Write(text []byte) (int, error) {
	*t = append(*t, text...)
	*t = (*t)[max(len(*t)-tailBytesMax, 0):]
	return len(text), nil
}

// Restart kills the process if it still runs, and starts it again on the same ports and data directory.
func (s *Server) Restart() {
	s.kill()
	s.spawn(s.process.Path, s.process.Args[1:])
}

// Await polls a path until its response has a text `count` times, and returns the time since the process started.
func (s *Server) Await(path, text string, count int) time.Duration {
	return s.Until(path, func() bool {
		body, err := s.request(http.MethodGet, path, "")
		return err == nil && strings.Count(body, text) >= count
	})
}

// Until polls a condition, and returns the time since the process started. what names the condition in a failure.
func (s *Server) Until(what string, holds func() bool) time.Duration {
	for begun := time.Now(); time.Since(begun) < patience; {
		if holds() {
			return time.Since(s.started)
		}
		select {
		case <-s.exited:
			s.Stop()
			panic(s.ExitError().Error())
		case <-time.After(2 * time.Millisecond):
		}
	}
	s.Stop()
	panic(s.process.Path + " does not become ready: " + what)
}

// Signal sends a signal to the process.
func (s *Server) Signal(signal syscall.Signal) { Must(0, s.process.Process.Signal(signal)) }

// Stop kills the process, releases its ports and removes its data directory. It may be called again.
func (s *Server) Stop() {
	s.kill()
	s.release()
	running.Delete(s)
}

func (s *Server) release() {
	s.releasePorts()
	_ = os.RemoveAll(s.dir)
}

func (s *Server) kill() {
	_ = s.process.Process.Kill()
	<-s.exited
}

// Call makes one call to the server port, on a new connection in plaintext.
func (s *Server) Call(method string, args, reply any) error {
	caller, err := peer.DialSingle(s.RPC)
	if err != nil {
		return err
	}
	defer caller.Close()
	caller.Conn.SetDeadline(time.Now().Add(patience))
	return caller.Call(method, args, reply)
}

// Get returns the response to a request of the HTTP API that must succeed.
func (s *Server) Get(path string) string { return Must(s.request(http.MethodGet, path, "")) }

// Put sends a request of the HTTP API that must succeed.
func (s *Server) Put(path, body string) { Must(s.request(http.MethodPut, path, body)) }

func (s *Server) request(method, path, body string) (string, error) {
	request := Must(http.NewRequest(method, "http://"+s.HTTP+path, strings.NewReader(body)))
	if s.Token != "" {
		request.Header.Set("X-Consul-Token", s.Token)
	}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", path, response.Status, text)
	}
	return string(text), err
}

// Exited is closed when the process has ended.
func (s *Server) Exited() <-chan struct{} { return s.exited }

// ExitError returns the exit status and the end of the output, or nil while the process runs.
func (s *Server) ExitError() error {
	select {
	case <-s.exited:
		return fmt.Errorf("%s has exited: %v. Its output ends with:\n%s", s.process.Path, s.process.ProcessState, *s.output)
	default:
		return nil
	}
}

// PID returns the ID of the process.
func (s *Server) PID() int { return s.process.Process.Pid }

// CPU returns user and system time.
func (s *Server) CPU() time.Duration { return peer.CPU(s.PID()) }

// Resident returns the resident memory in bytes.
func (s *Server) Resident() int { return int(peer.RSS(s.PID())) }

// Term returns Raft's term, which every election raises.
func (s *Server) Term() int {
	var self struct{ Stats map[string]map[string]string }
	Must(0, json.Unmarshal([]byte(s.Get("/v1/agent/self")), &self))
	return Must(strconv.Atoi(self.Stats["raft"]["term"]))
}

// Must returns the value, and panics if there is an error.
func Must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
