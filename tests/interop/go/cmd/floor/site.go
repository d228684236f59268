package main

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/peer"
)

// The kinds of messages that a client sends. tests/floor/src/server.rs describes them.
const (
	subscribe = 0
	write     = 1
)

// patience limits the life of a connection, and so the time for which a load can hang.
const patience = 2 * time.Minute

// site has the processes and connections of one load.
type site struct {
	binary, dir string
	tls         *tls.Config
	processes   []*process
	connections []net.Conn
}

// process is one floor server.
type process struct {
	*exec.Cmd
	port, http, udp string
}

func newSite(binary string, isTLS bool) *site {
	s := &site{binary: binary, dir: agentproc.Must(os.MkdirTemp("", "floor"))}
	if isTLS {
		agentproc.Must(0, peer.MakeCerts(peer.Certs(s.dir)))
		s.tls = agentproc.Must(peer.Certs(s.dir).Client(""))
	}
	return s
}

func (s *site) close() {
	for _, p := range s.processes {
		_ = p.Process.Kill()
		_ = p.Wait()
	}
	for _, c := range s.connections {
		c.Close()
	}
	_ = os.RemoveAll(s.dir)
}

// start starts a leader and its followers, and returns them in this order.
func (s *site) start(followers int) []*process {
	args := []string{s.dir}
	for range 1 + followers {
		p := &process{Cmd: exec.Command(s.binary, args...)}
		p.Stderr, p.SysProcAttr = os.Stderr, agentproc.DiesWithParent()
		output := agentproc.Must(p.StdoutPipe())
		agentproc.Must(0, p.Start())
		s.processes = append(s.processes, p)
		agentproc.Must(fmt.Fscan(output, &p.port, &p.http, &p.udp))
		args = []string{s.dir, s.processes[0].port}
	}
	return s.processes
}

func (s *site) dial(network, address string) net.Conn {
	c := agentproc.Must(net.Dial(network, address))
	s.connections = append(s.connections, c)
	agentproc.Must(0, c.SetDeadline(time.Now().Add(patience)))
	return c
}

// link is a connection to a server port.
type link struct {
	out io.Writer
	in  *bufio.Reader
}

func (s *site) link(to *process) *link {
	c := s.dial("tcp", to.port)
	if s.tls != nil {
		secure := tls.Client(c, s.tls)
		agentproc.Must(0, secure.Handshake())
		c = secure
	}
	return &link{c, bufio.NewReader(c)}
}

func (l *link) send(kind, argument, length int) {
	var message []byte
	for _, field := range []int{kind, argument, length} {
		message = binary.LittleEndian.AppendUint32(message, uint32(field))
	}
	agentproc.Must(l.out.Write(append(message, make([]byte, length)...)))
}

// receive waits for one message.
func (l *link) receive() error {
	var header [12]byte
	if _, err := io.ReadFull(l.in, header[:]); err != nil {
		return err
	}
	_, err := l.in.Discard(int(binary.LittleEndian.Uint32(header[8:])))
	return err
}

func (l *link) call(kind, argument, length int) {
	l.send(kind, argument, length)
	agentproc.Must(0, l.receive())
}
