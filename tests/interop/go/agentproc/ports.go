package agentproc

import (
	"fmt"
	"net"
	"syscall"
)

// reserveTriesMax limits the search for a port that is also free for UDP.
const reserveTriesMax = 100

// A reservedPort is kept from other sockets from before a server's start until its end, and so also while it restarts.
//
// Its socket is bound with SO_REUSEADDR, and never listens. A server sets that option too, and may therefore listen on the port.
// But the kernel does not pick the port for another listener, or as the source port of a connection.
type reservedPort struct {
	number, socket int
}

// reservePort reserves a TCP port whose number is also free for UDP.
func reservePort() reservedPort {
	for range reserveTriesMax {
		port := reserveTCP()
		if socket, err := net.ListenPacket("udp", port.address()); err == nil {
			socket.Close()
			return port
		}
		port.release()
	}
	panic("no port is free for both TCP and UDP")
}

func reserveTCP() reservedPort {
	// The lock keeps a server that starts meanwhile from inheriting the socket.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	socket := Must(syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0))
	syscall.CloseOnExec(socket)
	Must(0, syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	Must(0, syscall.Bind(socket, &syscall.SockaddrInet4{}))
	return reservedPort{number: Must(syscall.Getsockname(socket)).(*syscall.SockaddrInet4).Port, socket: socket}
}

func (p reservedPort) address() string { return fmt.Sprint("127.0.0.1:", p.number) }

// release must be called only once, as the number of the descriptor is reused.
func (p reservedPort) release() { _ = syscall.Close(p.socket) }
