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

// server is a process of proconsul or Consul.
type server struct {
	process   *exec.Cmd
	dir       string
	http, dns string
}

func start(binary string) *server {
	var ports []any
	for range 5 {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		ports = append(ports, listener.Addr().(*net.TCPAddr).Port)
		listener.Close()
	}
	config := fmt.Sprintf(`ports { http = %d, dns = %d, server = %d, serf_lan = %d, serf_wan = %d, grpc_tls = -1 }
		disable_update_check = true, log_level = "error", limits { http_max_conns_per_client = 6000 }`, ports...)
	s := &server{dir: must(os.MkdirTemp("", "agentbench"))}
	s.http, s.dns = fmt.Sprint("127.0.0.1:", ports[0]), fmt.Sprint("127.0.0.1:", ports[1])
	s.process = exec.Command(binary, "agent", "-server", "-bootstrap", "-bind", "127.0.0.1", "-data-dir", s.dir, "-hcl", config)
	s.process.Stderr = os.Stderr
	must(0, s.process.Start())
	for range 600 {
		if response, err := http.Get("http://" + s.http + "/v1/catalog/service/consul"); err == nil {
			body, _ := io.ReadAll(response.Body)
			response.Body.Close()
			if strings.Contains(string(body), "ServiceID") {
				return s
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
	s.stop()
	panic(binary + " does not become ready")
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
