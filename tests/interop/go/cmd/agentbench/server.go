package main

import (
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

// server is a process of proconsul or Consul: a server, or a client agent.
type server struct {
	process           *exec.Cmd
	dir               string
	http, dns, gossip string
	started           time.Time
}

// start returns a server that is in its own catalog.
func start(binary string) *server {
	s := launch(binary, "", "-server", "-bootstrap")
	s.await("/v1/catalog/service/consul", "ServiceID", 1)
	return s
}

// launch starts an agent on free ports, with more configuration in HCL and more flags.
func launch(binary, more string, flags ...string) *server {
	var ports []any
	for range 5 {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		ports = append(ports, listener.Addr().(*net.TCPAddr).Port)
		listener.Close()
	}
	config := fmt.Sprintf(`ports { http = %d, dns = %d, server = %d, serf_lan = %d, serf_wan = %d, grpc_tls = -1 }
		disable_update_check = true, log_level = "error", limits { http_max_conns_per_client = 6000 }`, ports...)
	s := &server{dir: must(os.MkdirTemp("", "agentbench"))}
	s.http, s.dns, s.gossip = fmt.Sprint("127.0.0.1:", ports[0]), fmt.Sprint("127.0.0.1:", ports[1]), fmt.Sprint("127.0.0.1:", ports[3])
	flags = append([]string{"agent", "-bind", "127.0.0.1", "-data-dir", s.dir, "-hcl", config + "\n" + more}, flags...)
	s.process = exec.Command(binary, flags...)
	s.process.Stderr = os.Stderr
	s.started = time.Now()
	must(0, s.process.Start())
	return s
}

// await polls a path until its response has a text `count` times, and returns the time since the process started.
func (s *server) await(path, text string, count int) time.Duration {
	for time.Since(s.started) < time.Minute {
		if response, err := http.Get("http://" + s.http + path); err == nil {
			body, _ := io.ReadAll(response.Body)
			response.Body.Close()
			if response.StatusCode == http.StatusOK && strings.Count(string(body), text) >= count {
				return time.Since(s.started)
			}
		}
		time.Sleep(2 * time.Millisecond)
	}
	s.stop()
	panic(s.process.Path + " does not become ready: " + path)
}

// stop may be called again.
func (s *server) stop() {
	_ = s.process.Process.Kill()
	_ = s.process.Wait()
	_ = os.RemoveAll(s.dir)
}

func (s *server) put(path, body string) {
	response := must(http.DefaultClient.Do(must(http.NewRequest(http.MethodPut, "http://"+s.http+path, strings.NewReader(body)))))
	defer response.Body.Close()
	if text := must(io.ReadAll(response.Body)); response.StatusCode != http.StatusOK {
		panic(path + ": " + string(text))
	}
}

func (s *server) procFields(file string) []string {
	return strings.Fields(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/%s", s.process.Process.Pid, file)))))
}

// cpu returns user and system time, which the kernel reports in hundredths of a second.
func (s *server) cpu() time.Duration {
	fields := s.procFields("stat")
	return time.Duration(must(strconv.Atoi(fields[13]))+must(strconv.Atoi(fields[14]))) * 10 * time.Millisecond
}

func (s *server) resident() int {
	return must(strconv.Atoi(s.procFields("statm")[1])) * os.Getpagesize()
}
