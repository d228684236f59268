package agentproc

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// launchScript starts a shell script in place of an agent, and waits until it has exited.
func launchScript(t *testing.T, script string) *Server {
	path := filepath.Join(t.TempDir(), "agent")
	Must(0, os.WriteFile(path, []byte("#!/bin/sh\n"+script), 0o755))
	s := Launch(path, "")
	t.Cleanup(s.Stop)
	<-s.Exited()
	return s
}

func TestOnlyAListenerGetsThePortOfAServerThatIsDown(t *testing.T) {
	s := launchScript(t, "exit 0")
	target := Must(net.Listen("tcp", "127.0.0.1:0"))
	defer target.Close()
	for _, address := range []string{s.HTTP, s.DNS, s.RPC, s.Gossip, s.GRPC} {
		dialer := net.Dialer{LocalAddr: Must(net.ResolveTCPAddr("tcp", address))}
		if _, err := dialer.Dial("tcp", target.Addr().String()); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("a connection from %s gives the error %v, want that the address is in use", address, err)
		}
		listener, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatalf("the server could not listen: %v", err)
		}
		listener.Close()
	}
}

func TestAnExitIsReportedWithTheEndOfTheOutput(t *testing.T) {
	s := launchScript(t, "seq 10000; echo the cause; exit 1")
	defer func() {
		report := fmt.Sprint(recover())
		if !strings.Contains(report, "exit status 1") || !strings.HasSuffix(report, "the cause\n") || len(report) > 2*tailBytesMax {
			t.Errorf("the report is %q", report)
		}
	}()
	s.Until("nothing", func() bool { return false })
}
