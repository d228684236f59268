// Command rolling keeps 100 clients on the servers that its arguments name while they are restarted. It fails if a call that may be
// retried ends in an error, or if a read lacks an acknowledged write.
//
// It prints `loaded` when every client has been served: at its start, and again after each line of its input. The end of the input
// ends it.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul-net-rpc/net/rpc"
	"github.com/hashicorp/yamux"

	"proconsul.test/interop/peer"
)

const (
	clients = 100
	// hold bounds a call with its retries. An agent's 7 s would also measure the machine.
	hold = 30 * time.Second
	// pace is the pause before a retry, and the longest wait of a blocking query.
	pace = 200 * time.Millisecond
)

// errInDoubt ends a write that may have been applied, which no client may repeat.
var errInDoubt = errors.New("the write is in doubt")

var calls, retries, inDoubt, failures atomic.Int64

// client is one agent: it has a session with one server, and moves on to the next after an error.
type client struct {
	number  int
	servers []string
	moves   int
	session *peer.Session
	rounds  atomic.Int64
	slowest time.Duration
}

// attempt makes a call once. sent is false if no byte of the request has left.
func (c *client) attempt(method string, args, reply any, deadline time.Time) (sent bool, err error) {
	if c.session == nil {
		conn, err := peer.Dial(c.servers[(c.number+c.moves)%len(c.servers)], peer.ByteYamux, peer.Source(c.number))
		if err != nil {
			return false, err
		}
		if c.session, err = peer.NewSession(conn, nil); err != nil {
			return false, err
		}
	}
	caller, err := c.session.OpenCaller()
	if err != nil {
		return false, err
	}
	defer caller.Close()
	if err := caller.Conn.SetDeadline(deadline); err != nil {
		return false, err
	}
	return true, caller.Call(method, args, reply)
}

// broke tells whether a connection ended under the call: the client's own, or, in the words that an agent knows, the one on which a
// follower passed the call on.
func broke(err error) bool {
	var answered rpc.ServerError
	if !errors.As(err, &answered) {
		return true
	}
	text := err.Error()
	return strings.HasSuffix(text, ": EOF") || strings.Contains(text, yamux.ErrStreamClosed.Error()) ||
		strings.Contains(text, yamux.ErrSessionShutdown.Error())
}

// call repeats calls that were not sent or found no leader, and reads whose connection ended.
func (c *client) call(method string, args, reply any, isRead bool) error {
	calls.Add(1)
	start := time.Now()
	defer func() { c.slowest = max(c.slowest, time.Since(start)) }()
	for {
		sent, err := c.attempt(method, args, reply, start.Add(hold))
		if err == nil {
			return nil
		}
		if c.session != nil {
			c.session.Close()
		}
		c.session = nil
		c.moves++
		switch {
		case time.Since(start) >= hold:
			return fmt.Errorf("%s, after %v: %w", method, hold, err)
		case !sent, strings.Contains(err.Error(), "No cluster leader"), isRead && broke(err):
			retries.Add(1)
			time.Sleep(pace)
		case !isRead && (broke(err) || strings.Contains(err.Error(), "leadership lost")):
			return errInDoubt
		default:
			return fmt.Errorf("%s: %w", method, err)
		}
	}
}

// round writes a new key and reads it back, in turn by default and consistently, and then as a stale query that waits on its index.
func (c *client) round(number int64) error {
	key := fmt.Sprintf("rolling/%d/%d", c.number, number)
	write := peer.KVSRequest{Datacenter: peer.Datacenter, Op: peer.OpSet, DirEnt: peer.DirEntry{Key: key}}
	if err := c.call("KVS.Apply", &write, new(bool), false); err != nil {
		return err
	}
	options := peer.QueryOptions{RequireConsistent: number%2 == 0}
	for read := 0; read < 2; read++ {
		var reply peer.IndexedDirEntries
		if err := c.call("KVS.Get", &peer.KeyRequest{Datacenter: peer.Datacenter, Key: key, QueryOptions: options}, &reply, true); err != nil {
			return err
		}
		if len(reply.Entries) != 1 {
			return fmt.Errorf("a read at index %d lacks the acknowledged key %s: %+v", reply.Index, key, options)
		}
		options = peer.QueryOptions{AllowStale: true, MinQueryIndex: reply.Index, MaxQueryTime: pace}
	}
	return nil
}

func (c *client) run(ended *atomic.Bool) {
	time.Sleep(pace * time.Duration(c.number) / clients)
	for !ended.Load() {
		if err := c.round(c.rounds.Load()); errors.Is(err, errInDoubt) {
			inDoubt.Add(1)
		} else if err != nil && failures.Add(1) <= 20 {
			fmt.Printf("FAIL client %d: %v\n", c.number, err)
		}
		c.rounds.Add(1)
	}
}

// awaitRounds waits until every client has made two more whole rounds. Each call is bounded, and so is this.
func awaitRounds(all []*client) {
	wanted := make([]int64, len(all))
	for i, c := range all {
		wanted[i] = c.rounds.Load() + 3
	}
	for i, c := range all {
		for c.rounds.Load() < wanted[i] {
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: rolling HOST:PORT...")
		os.Exit(2)
	}
	var ended atomic.Bool
	var running sync.WaitGroup
	all := make([]*client, clients)
	for i := range all {
		c := &client{number: i, servers: os.Args[1:]}
		all[i] = c
		running.Add(1)
		go func() {
			defer running.Done()
			c.run(&ended)
		}()
	}
	for input, more := bufio.NewScanner(os.Stdin), true; more; more = input.Scan() {
		awaitRounds(all)
		fmt.Println("loaded")
	}
	ended.Store(true)
	running.Wait()
	var slowest time.Duration
	for _, c := range all {
		slowest = max(slowest, c.slowest)
	}
	fmt.Printf("%d calls, %d retries, %d writes in doubt, %d failures; the slowest call took %v\n",
		calls.Load(), retries.Load(), inDoubt.Load(), failures.Load(), slowest.Round(time.Millisecond))
	// A restart can cut off one write of each client, and no more.
	if failures.Load() > 0 || inDoubt.Load() > int64(clients*len(os.Args[1:])) {
		os.Exit(1)
	}
}
