// Package agentproc runs proconsul or Consul for a benchmark, and reads its CPU time and memory from /proc.
package agentproc

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// Server is a process of proconsul or Consul: a server, or a client agent.
type Server struct {
	process *exec.Cmd
	dir     string
	// Addresses of its listeners.
	HTTP, DNS, Gossip, GRPC string
	started                 time.Time
}

// Start returns a server that is in its own catalog.
func Start(binary string) *Server {
	s := Launch(binary, "", "-server", "-bootstrap")
	s.Await("/v1/catalog/service/consul", "ServiceID", 1)
	return s
}

// Launch starts an agent on free ports, with more configuration in HCL and more flags.
func Launch(binary, more string, flags ...string) *Server {
	var ports []any
	for range 6 {
		listener := Must(net.Listen("tcp", "127.0.0.1:0"))
		ports = append(ports, listener.Addr().(*net.TCPAddr).Port)
		listener.Close()
	}
	config := fmt.Sprintf(`ports { http = %d, dns = %d, server = %d, serf_lan = %d, serf_wan = %d, grpc = %d, grpc_tls = -1 }
		disable_update_check = true, log_level = "error", limits { http_max_conns_per_client = 6000 }`, ports...)
	s := &Server{dir: Must(os.MkdirTemp("", "bench"))}
	s.HTTP, s.DNS, s.Gossip = fmt.Sprint("127.0.0.1:", ports[0]), fmt.Sprint("127.0.0.1:", ports[1]), fmt.Sprint("127.0.0.1:", ports[3])
	s.GRPC = fmt.Sprint("127.0.0.1:", ports[5])
	flags = append([]string{"agent", "-bind", "127.0.0.1", "-data-dir", s.dir, "-hcl", config + "\n" + more}, flags...)
	s.process = exec.Command(binary, flags...)
	s.process.Stderr = os.Stderr
	s.started = time.Now()
	Must(0, s.process.Start())
	return s
}

// Await polls a path until its response has a text `count` times, and returns the time since the process started.
func (s *Server) Await(path, text string, count int) time.Duration {
	for time.Since(s.started) < time.Minute {
		if response, err := http.Get("http://" + s.HTTP + path); err == nil {
			body, _ := io.ReadAll(response.Body)
			response.Body.Close()
			if response.StatusCode == http.StatusOK && strings.Count(string(body), text) >= count {
				return time.Since(s.started)
			}
		}
		time.Sleep(2 * time.Millisecond)
	}
	s.Stop()
	panic(s.process.Path + " does not become ready: " + path)
}

// Stop kills the process. It may be called again.
func (s *Server) Stop() {
	_ = s.process.Process.Kill()
	_ = s.process.Wait()
	_ = os.RemoveAll(s.dir)
}

// Put sends a request of the HTTP API that must succeed.
func (s *Server) Put(path, body string) {
	response := Must(http.DefaultClient.Do(Must(http.NewRequest(http.MethodPut, "http://"+s.HTTP+path, strings.NewReader(body)))))
	defer response.Body.Close()
	if text := Must(io.ReadAll(response.Body)); response.StatusCode != http.StatusOK {
		panic(path + ": " + string(text))
	}
}

func (s *Server) procFields(file string) []string {
	return strings.Fields(string(Must(os.ReadFile(fmt.Sprintf("/proc/%d/%s", s.process.Process.Pid, file)))))
}

// CPU returns user and system time, which the kernel reports in hundredths of a second.
func (s *Server) CPU() time.Duration {
	fields := s.procFields("stat")
	return time.Duration(Must(strconv.Atoi(fields[13]))+Must(strconv.Atoi(fields[14]))) * 10 * time.Millisecond
}

// Resident returns the resident memory in bytes.
func (s *Server) Resident() int {
	return Must(strconv.Atoi(s.procFields("statm")[1])) * os.Getpagesize()
}

// Term returns Raft's term, which every election raises.
func (s *Server) Term() int {
	response := Must(http.Get("http://" + s.HTTP + "/v1/agent/self"))
	defer response.Body.Close()
	var self struct{ Stats map[string]map[string]string }
	Must(0, json.NewDecoder(response.Body).Decode(&self))
	return Must(strconv.Atoi(self.Stats["raft"]["term"]))
}

// Must returns the value, and panics if there is an error.
func Must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
