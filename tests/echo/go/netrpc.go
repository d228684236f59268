package main

import (
	"net"
	"net/rpc"
)

// Echo is the service of the standard library's net/rpc, with its own codec, gob.
type Echo struct{}

// Echo returns its argument.
func (Echo) Echo(payload []byte, reply *[]byte) error {
	*reply = payload
	return nil
}

func serveNetRPC(listener net.Listener) error {
	if err := rpc.Register(Echo{}); err != nil {
		return err
	}
	rpc.Accept(listener)
	return net.ErrClosed
}

func connectNetRPC(address string, _ int) (echoFunc, error) {
	client, err := rpc.Dial("tcp", address)
	return func(payload []byte) ([]byte, error) {
		var reply []byte
		err := client.Call("Echo.Echo", payload, &reply)
		return reply, err
	}, err
}
