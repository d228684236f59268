package main

import (
	"context"
	"net"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Large enough that flow control never holds a call back. A fixed window also turns off the pings that estimate one.
const windowBytes = 16 << 20

// The variable is DEFAULTS_VARIABLE of ../peers/src/net.rs.
var isTuned = os.Getenv("ECHO_PEER_DEFAULTS") == ""

// The description that protoc-gen-go-grpc would generate.
var echoService = grpc.ServiceDesc{
	ServiceName: "echo.Echo",
	Methods: []grpc.MethodDesc{{
		MethodName: "Echo",
		Handler: func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			payload := new(wrapperspb.BytesValue)
			return payload, decode(payload)
		},
	}, fetchMethod},
	Streams: []grpc.StreamDesc{downloadMethod, uploadMethod},
}

func serveGRPC(listener net.Listener) error {
	var options []grpc.ServerOption
	if isTuned {
		options = append(options, grpc.InitialWindowSize(windowBytes), grpc.InitialConnWindowSize(windowBytes))
	}
	server := grpc.NewServer(options...)
	server.RegisterService(&echoService, nil)
	return server.Serve(listener)
}

func dialGRPC(address string) (*grpc.ClientConn, error) {
	options := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()}
	if isTuned {
		options = append(options, grpc.WithInitialWindowSize(windowBytes), grpc.WithInitialConnWindowSize(windowBytes))
	}
	return grpc.NewClient("passthrough:///"+address, options...)
}

func connectGRPC(address string, _ int) (echoFunc, error) {
	client, err := dialGRPC(address)
	return func(payload []byte) ([]byte, error) {
		reply := new(wrapperspb.BytesValue)
		err := client.Invoke(context.Background(), "/echo.Echo/Echo", wrapperspb.Bytes(payload), reply)
		return reply.Value, err
	}, err
}
