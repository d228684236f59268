package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"proconsul.test/raft/control"
)

const (
	// patience is the longest wait for something that must happen.
	patience = 90 * time.Second
	// callLimit is the longest wait for the answer to a request that can be repeated.
	callLimit = 15 * time.Second
	// pollInterval is the time between two attempts.
	pollInterval = 10 * time.Millisecond
	// linesShown is the number of lines of each log that a failure shows.
	linesShown = 15
)

type cluster struct {
	directory string
	settings  control.Settings
	made      int
	steps     []string
	mu        sync.Mutex // of nodes
	nodes     []*node
}

// withCluster runs a scenario on new voters of the given kinds, and ends them. A failure keeps their files.
func withCluster(settings control.Settings, founders []kind, scenario func(*cluster)) {
	c := &cluster{directory: must(os.MkdirTemp(*parent, "raft-")), settings: settings}
	err := attempt(func() {
		for _, kind := range founders {
			c.start(kind).voter = true
		}
		must(c.nodes[0].call(control.Request{Op: "bootstrap", Servers: c.servers()}, patience))
		c.settle()
		scenario(c)
	})
	for _, n := range c.nodes {
		n.kill()
	}
	if err != nil {
		failf("%w\n%s", err, c.report())
	}
	_ = os.RemoveAll(c.directory)
}

// note records a step for the report of a failure.
func (c *cluster) note(format string, args ...any) {
	c.steps = append(c.steps, time.Now().UTC().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

func (c *cluster) report() string {
	tail := func(lines []string) string { return strings.Join(lines[max(0, len(lines)-linesShown):], "\n") }
	text := fmt.Sprintf("-- last steps\n%s\n", tail(c.steps))
	for _, n := range c.nodes {
		logged, _ := os.ReadFile(n.logPath())
		text += fmt.Sprintf("-- %v\n%s", n, tail(strings.Split(string(logged), "\n")))
	}
	return text + "-- logs and data are kept in " + c.directory
}

// start starts a server with a new id and address. No removed server comes back: hashicorp/raft may still replicate to
// it from a forgotten goroutine, whose old snapshot makes a Go follower panic.
func (c *cluster) start(kind kind) *node {
	c.made++
	n := &node{kind: kind, settings: c.settings, idle: make(chan *connection, idleMax)}
	n.settings.ID = fmt.Sprint(kind, "-", c.made)
	n.settings.Listen = newHost() + ":0"
	n.settings.Directory = filepath.Join(c.directory, n.settings.ID)
	n.start()
	c.setNodes(append(c.all(), n))
	return n
}

func (c *cluster) all() []*node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.nodes)
}

func (c *cluster) setNodes(nodes []*node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes = nodes
}

func (c *cluster) where(wanted func(*node) bool) []*node {
	return slices.DeleteFunc(c.all(), func(n *node) bool { return !wanted(n) })
}

func (c *cluster) running() []*node { return c.where((*node).runs) }

func (c *cluster) ofKind(kind kind) []*node {
	return c.where(func(n *node) bool { return n.kind == kind })
}

func (c *cluster) except(other *node) []*node {
	return c.where(func(n *node) bool { return n != other })
}

func (c *cluster) servers() (servers []control.Server) {
	for _, n := range c.nodes {
		servers = append(servers, n.server())
	}
	return servers
}

// until repeats an attempt until it succeeds.
func (c *cluster) until(try func() error) {
	for end := time.Now().Add(patience); ; time.Sleep(pollInterval) {
		err := try()
		for _, n := range c.nodes {
			n.checkAlive()
		}
		if err == nil {
			return
		}
		if time.Now().After(end) {
			failf("after %v: %w", patience, err)
		}
	}
}

// ask repeats a request to one server until it succeeds.
func (c *cluster) ask(n *node, request control.Request) (reply control.Reply) {
	c.until(func() (err error) {
		reply, err = n.call(request, callLimit)
		return err
	})
	return reply
}

func (c *cluster) status(n *node) control.Reply { return c.ask(n, control.Request{Op: "status"}) }

// askLeader repeats a request until a leader has carried it out.
func (c *cluster) askLeader(request control.Request) (leader *node, reply control.Reply) {
	c.until(func() error {
		err := errors.New("no server leads")
		for _, leader = range c.running() {
			if !c.status(leader).Leads {
				continue
			}
			if reply, err = leader.call(request, callLimit); err == nil {
				break
			}
		}
		return err
	})
	return leader, reply
}

// mark commits a write, and returns its leader and index.
func (c *cluster) mark() (*node, uint64) {
	leader, reply := c.askLeader(control.Request{Op: "set", Key: "mark"})
	return leader, reply.Index
}

func (c *cluster) awaitApplied(n *node, index uint64) {
	c.until(func() error {
		if applied := c.status(n).Index; applied < index {
			return fmt.Errorf("%v has applied %d of %d", n, applied, index)
		}
		return nil
	})
}

// settle commits a write and waits until every running server has applied it.
func (c *cluster) settle() (*node, uint64) {
	leader, index := c.mark()
	for _, n := range c.running() {
		c.awaitApplied(n, index)
	}
	return leader, index
}

// lead transfers the leadership to a server.
func (c *cluster) lead(n *node) {
	c.note("transfer to %v", n)
	c.until(func() error {
		leader, _ := c.mark()
		if leader == n {
			return nil
		}
		_, err := leader.call(control.Request{Op: "transfer", Server: n.server()}, callLimit)
		return errors.Join(fmt.Errorf("%v leads in place of %v", leader, n), err)
	})
}

// change commits "add" or "demote".
func (c *cluster) change(op string, n *node, voter bool) {
	c.note("%s %v, voter: %v", op, n, voter)
	n.voter = voter
	c.askLeader(control.Request{Op: op, Server: n.server()})
	c.settle()
}

func (c *cluster) remove(n *node) {
	c.note("remove %v", n)
	c.askLeader(control.Request{Op: "remove", Server: n.server()})
	n.kill()
	c.setNodes(c.except(n))
	c.settle()
}
