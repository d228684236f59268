package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"proconsul.test/interop/peer"
)

// grpc-go would cost the load more than the servers spend. This client sends the frames that grpc-go sends, from one goroutine.
// They include a PING after any DATA frame that arrives while no such PING is in flight, by which grpc-go estimates the
// bandwidth-delay product and grows its windows. So a server handles about one PING for each event that it sends.

const (
	initialWindow = 65535
	windowMax     = 16 << 20
	statusAborted = "10"
)

var estimatePing = [8]byte{2, 4, 16, 16, 9, 14, 7, 7}

// subscribe keeps the agent's subscriptions until it disconnects. After a failure it takes the next server: at once, and after
// further failures with the back-off of Consul's materializer.
func (a *agent) subscribe(p *pool) {
	order := serverOrder(a.node / serverCount % serverCount)
	for attempt, failures := 0, 0; ; attempt++ {
		c := &channel{agent: a, window: initialWindow, streams: map[uint32]*subscription{}}
		err := c.run(p, order[attempt%serverCount])
		if p.ctx.Err() != nil {
			return
		}
		p.count(err)
		a.mu.Lock()
		for _, w := range a.subscriptions {
			w.established = time.Time{}
		}
		a.mu.Unlock()
		if c.progressed {
			failures = 0
		}
		if failures++; failures > 1 {
			pause := min(200*time.Millisecond<<min(failures-2, 10), time.Minute)
			sleep(p.ctx, pause+stagger(pause))
		}
	}
}

// channel is one gRPC connection.
type channel struct {
	agent *agent
	conn  net.Conn
	// progressed is set once an event has arrived.
	progressed bool

	// mu guards the rest against the keepalive timer.
	mu       sync.Mutex
	framer   *http2.Framer
	out      bytes.Buffer
	block    bytes.Buffer
	encoder  *hpack.Encoder
	streams  map[uint32]*subscription
	opened   uint32
	lastRead time.Time
	closed   bool

	// window is the size of the connection's window and of each stream's. unreturned counts bytes since the last WINDOW_UPDATE.
	window, unreturned uint32
	// sample counts the bytes since estimatePing was sent, and is 0 while none is in flight.
	sample uint32
}

type subscription struct {
	*watch
	partial    []byte
	unreturned uint32
	progressed bool
}

func (c *channel) run(p *pool, server int) (err error) {
	if c.conn, err = p.dial(p.ctx, p.from, server, peer.ByteGRPC); err != nil {
		return err
	}
	in := bufio.NewReaderSize(c.conn, 2048)
	c.framer, c.encoder = http2.NewFramer(&c.out, in), hpack.NewEncoder(&c.block)
	c.framer.SetReuseFrames()
	c.framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	c.out.WriteString(http2.ClientPreface)
	c.framer.WriteSettings()
	err = c.flush()
	time.AfterFunc(p.firstKeepalive(), c.ping)
	for err == nil {
		var frame http2.Frame
		if frame, err = c.framer.ReadFrame(); err != nil {
			break
		}
		c.mu.Lock()
		c.lastRead = time.Now()
		if err = c.handle(frame); err == nil && in.Buffered() == 0 {
			err = c.flush()
		}
		c.mu.Unlock()
	}
	c.conn.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		err = errors.New("gRPC keepalive timeout")
	}
	c.closed = true
	return err
}

// flush writes the queued frames. Queueing them in a buffer cannot fail.
func (c *channel) flush() error {
	if c.out.Len() == 0 {
		return nil
	}
	_, err := c.out.WriteTo(c.conn)
	return err
}

// ping sends a keepalive, and closes the connection if nothing arrives in time.
func (c *channel) ping() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	sent := time.Now()
	c.framer.WritePing(false, [8]byte{})
	c.flush() // The reader sees the same failure.
	var check func()
	check = func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		switch quiet := time.Since(c.lastRead); {
		case c.closed:
		case c.lastRead.Before(sent):
			c.closed = true
			c.conn.Close()
		case quiet < keepalive:
			time.AfterFunc(keepalive-quiet, check)
		default:
			go c.ping()
		}
	}
	time.AfterFunc(c.agent.network.pingTimeout, check)
}

func (c *channel) open(w *watch) {
	a := c.agent
	a.mu.Lock()
	if w.index == 0 {
		w.reset()
	} else {
		// A server that can resume from the index sends nothing. Otherwise its first event resets the watch.
		w.established = time.Now()
	}
	message := peer.WithToken(peer.SubscribeRequest(peer.TopicHealth, w.service.name(), w.index), a.token)
	a.mu.Unlock()
	c.block.Reset()
	for _, h := range [][2]string{
		{":method", "POST"}, {":scheme", "http"}, {":path", peer.SubscribePath}, {":authority", "server." + peer.Datacenter},
		{"content-type", "application/grpc"}, {"user-agent", "grpc-go/1.65.0"}, {"te", "trailers"},
	} {
		c.encoder.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]})
	}
	id := 2*c.opened + 1
	c.opened++
	c.streams[id] = &subscription{watch: w}
	c.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: c.block.Bytes(), EndHeaders: true})
	c.framer.WriteData(id, true, append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...))
}

func (c *channel) handle(frame http2.Frame) error {
	switch f := frame.(type) {
	case *http2.SettingsFrame:
		if f.IsAck() {
			break
		}
		c.framer.WriteSettingsAck()
		if c.opened == 0 {
			for _, w := range c.agent.subscriptions {
				c.open(w)
			}
		}
	case *http2.PingFrame:
		if !f.IsAck() {
			c.framer.WritePing(true, f.Data)
		} else if f.Data == estimatePing {
			c.growWindows()
		}
	case *http2.DataFrame:
		c.data(f)
	case *http2.MetaHeadersFrame:
		if s := c.streams[f.StreamID]; s != nil && f.StreamEnded() {
			return c.ended(s, f)
		}
	case *http2.RSTStreamFrame:
		if c.streams[f.StreamID] != nil {
			return fmt.Errorf("RST_STREAM %v", f.ErrCode)
		}
	case *http2.GoAwayFrame:
		return fmt.Errorf("GOAWAY %v %s", f.ErrCode, f.DebugData())
	}
	return nil
}

// ended handles trailers. ABORTED asks for a new subscription without an index. Any other status, or an ABORTED before the first
// event, makes the agent change servers.
func (c *channel) ended(s *subscription, trailers *http2.MetaHeadersFrame) error {
	delete(c.streams, trailers.StreamID)
	values := map[string]string{}
	for _, field := range trailers.Fields {
		values[field.Name] = field.Value
	}
	err := fmt.Errorf("gRPC status %s: %s", values["grpc-status"], values["grpc-message"])
	if values["grpc-status"] != statusAborted {
		return err
	}
	c.agent.mu.Lock()
	s.reset()
	c.agent.mu.Unlock()
	if !s.progressed {
		return err
	}
	c.agent.network.count(err)
	c.open(s.watch)
	return nil
}

func (c *channel) growWindows() {
	if grown := min(2*c.sample, windowMax); c.sample >= c.window/3*2 && grown > c.window {
		c.framer.WriteWindowUpdate(0, grown-c.window)
		c.framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: grown})
		c.window = grown
	}
	c.sample = 0
}

func (c *channel) data(f *http2.DataFrame) {
	if f.Length == 0 {
		return
	}
	estimates := c.sample == 0
	c.sample += f.Length
	if c.unreturned += f.Length; estimates || c.unreturned >= c.window/4 {
		c.framer.WriteWindowUpdate(0, c.unreturned)
		c.unreturned = 0
	}
	if estimates {
		c.framer.WritePing(false, estimatePing)
	}
	s := c.streams[f.StreamID]
	if s == nil {
		return
	}
	if s.unreturned += f.Length; s.unreturned >= c.window/4 {
		c.framer.WriteWindowUpdate(f.StreamID, s.unreturned)
		s.unreturned = 0
	}
	c.agent.mu.Lock()
	defer c.agent.mu.Unlock()
	s.partial = splitMessages(s.partial, f.Data(), func(event []byte) {
		s.apply(event, c.lastRead, &c.agent.counts)
		s.progressed, c.progressed = true, true
	})
}

// splitMessages passes on each gRPC message that `data` completes, and returns the incomplete rest in memory of its own.
func splitMessages(partial, data []byte, each func([]byte)) []byte {
	const prefix = 5
	rest := data
	if len(partial) > 0 {
		partial = append(partial, data...)
		rest = partial
	}
	for len(rest) >= prefix {
		end := prefix + int(binary.BigEndian.Uint32(rest[1:]))
		if len(rest) < end {
			break
		}
		each(rest[prefix:end])
		rest = rest[end:]
	}
	switch len(rest) {
	case 0:
		return nil
	case len(partial):
		return partial
	}
	return append(partial[:0], rest...)
}
