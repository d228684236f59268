package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"proconsul.test/raft/control"
)

// idleMax is the number of control connections to a server that are kept for later calls.
const idleMax = 16

// node is a server. Any goroutine may call it; only the scenario starts and signals it.
type node struct {
	kind     kind
	settings control.Settings
	address  string
	voter    bool
	process  *os.Process // nil while it is killed
	exited   chan struct{}
	paused   bool
	idle     chan *connection
}

type connection struct {
	net.Conn
	replies *json.Decoder
}

// refusal is an error that the server answered.
type refusal string

func (r refusal) Error() string { return string(r) }

var hostsUsed atomic.Int32

// newHost returns a loopback address for one server, so that no other socket takes its port while it is down.
func newHost() string {
	n := hostsUsed.Add(1)
	return fmt.Sprintf("127.0.%d.%d", 1+n/250, 1+n%250)
}

func (n *node) String() string { return n.settings.ID }

func (n *node) server() control.Server {
	return control.Server{ID: n.settings.ID, Address: n.address, Voter: n.voter}
}

func (n *node) logPath() string { return n.settings.Directory + ".log" }

func (n *node) runs() bool { return n.process != nil && !n.paused }

func (n *node) start() {
	output := must(os.OpenFile(n.logPath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600))
	defer output.Close()
	command := exec.Command(*binaries[n.kind], string(must(json.Marshal(n.settings))))
	command.Stderr = output
	must(command.StdinPipe()) // the server ends with this program
	printed := bufio.NewReader(must(command.StdoutPipe()))
	if err := command.Start(); err != nil {
		failf("%v: %w", n, err)
	}
	limit := time.AfterFunc(patience, func() { _ = command.Process.Kill() })
	line, err := printed.ReadString('\n')
	limit.Stop()
	exited := make(chan struct{})
	n.process, n.exited = command.Process, exited
	go func() {
		_ = command.Wait()
		close(exited)
	}()
	if err != nil {
		failf("%v did not start", n)
	}
	if n.address == "" {
		n.address = strings.TrimSpace(line)
		n.settings.Listen = n.address
	}
}

// checkAlive fails if the server has ended by itself.
func (n *node) checkAlive() {
	select {
	case <-n.exited:
		failf("%v ended by itself", n)
	default:
	}
}

func (n *node) kill() {
	if n.process == nil {
		return
	}
	_ = n.process.Kill()
	<-n.exited
	n.process, n.exited, n.paused = nil, nil, false
	for conn := n.takeIdle(); conn != nil; conn = n.takeIdle() {
		conn.Close()
	}
}

func (n *node) pause() {
	n.signal(syscall.SIGSTOP)
	n.paused = true
}

// revive undoes kill or pause.
func (n *node) revive() {
	if n.process == nil {
		n.start()
	} else if n.paused {
		n.signal(syscall.SIGCONT)
		n.paused = false
	}
}

func (n *node) signal(signal syscall.Signal) {
	if err := n.process.Signal(signal); err != nil {
		failf("%v: %w", n, err)
	}
}

func (n *node) takeIdle() *connection {
	select {
	case conn := <-n.idle:
		return conn
	default:
		return nil
	}
}

func (n *node) call(request control.Request, limit time.Duration) (reply control.Reply, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s at %v: %w", request.Op, n, err)
		}
	}()
	conn := n.takeIdle()
	if conn == nil {
		socket, err := net.DialTimeout("tcp", n.address, limit)
		if err != nil {
			return reply, err
		}
		_, _ = socket.Write([]byte{control.ControlByte}) // the request fails too
		conn = &connection{socket, json.NewDecoder(socket)}
	}
	err = errors.Join(conn.SetDeadline(time.Now().Add(limit)), json.NewEncoder(conn).Encode(request))
	if err == nil {
		err = conn.replies.Decode(&reply)
	}
	if err != nil {
		conn.Close()
		return reply, err
	}
	select {
	case n.idle <- conn:
	default:
		conn.Close()
	}
	if reply.Error != "" {
		return reply, refusal(reply.Error)
	}
	return reply, nil
}
