package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/rpc"
	"strings"
	"sync"

	msgpackrpc "github.com/hashicorp/net-rpc-msgpackrpc/v2"
	"github.com/hashicorp/yamux"
)

func serve(address string) {
	check(rpc.Register(&Greeter{changed: sync.NewCond(&sync.Mutex{}), last: Current{Index: 1}}))
	check(rpc.Register(Status{}))
	listener := must(net.Listen("tcp", address))
	fmt.Println("listening", listener.Addr())
	for {
		go serveConn(must(listener.Accept()))
	}
}

func serveConn(conn net.Conn) {
	defer conn.Close()
	var first [1]byte
	if _, err := io.ReadFull(conn, first[:]); err != nil || first[0] != typeYamux {
		return
	}
	session := must(yamux.Server(conn, nil))
	for {
		stream, err := session.Accept()
		if err != nil {
			return
		}
		// A Consul server closes the connection too, if it cannot read the first byte of a stream.
		reader := bufio.NewReader(stream)
		if _, err := reader.Peek(1); err != nil {
			return
		}
		go msgpackrpc.ServeConn(bufferedConn{stream, reader})
	}
}

type bufferedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c bufferedConn) Read(into []byte) (int, error) { return c.reader.Read(into) }

// Status has the method with which a client tests a server.
type Status struct{}

func (Status) Ping(struct{}, *struct{}) error { return nil }

// Greeter remembers the last name that it has greeted.
type Greeter struct {
	changed *sync.Cond
	last    Current
}

func (g *Greeter) Hello(name string, reply *string) error {
	if name == "" {
		return errors.New("the name is empty")
	}
	g.remember(name)
	*reply = "Hello, " + name + "!"
	return nil
}

func (g *Greeter) Repeat(args RepeatArgs, reply *string) error {
	*reply = strings.Repeat(args.Text, max(args.Times, 0))
	return nil
}

func (g *Greeter) Stamp(card Card, reply *Card) error {
	card.Sender.Age++
	*reply = card
	return nil
}

func (g *Greeter) Forget(struct{}, *struct{}) error {
	g.remember("")
	return nil
}

// Relay fails with the given text, as a handler does that returns the error of a call that it has made.
func (g *Greeter) Relay(text string, _ *struct{}) error {
	return errors.New(text)
}

// Last is a blocking query. A server that numbers its changes from 1 needs no digest. For brevity, it waits without a time limit.
func (g *Greeter) Last(query Query, reply *Current) error {
	g.changed.L.Lock()
	defer g.changed.L.Unlock()
	for g.last.Index <= query.Index {
		g.changed.Wait()
	}
	*reply = g.last
	return nil
}

func (g *Greeter) remember(name string) {
	g.changed.L.Lock()
	defer g.changed.L.Unlock()
	g.last = Current{Value: name, Index: g.last.Index + 1}
	g.changed.Broadcast()
}
