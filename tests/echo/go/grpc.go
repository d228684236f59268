package main

import (
	"context"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Large enough that flow control never holds a call back. A fixed window also turns off the pings that estimate one.
const windowBytes = 16 << 20

// The description that protoc-gen-go-grpc would generate.
var echoService = grpc.ServiceDesc{
	ServiceName: "echo.Echo",
	Methods: []grpc.MethodDesc{{
		MethodName: "Echo",
		Handler: func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			payload := new(wrapperspb.BytesValue)
			return payload, decode(payload)
		},
	}},
}

func serveGRPC(listener net.Listener) error {
	server := grpc.NewServer(grpc.InitialWindowSize(windowBytes), grpc.InitialConnWindowSize(windowBytes))
	server.RegisterService(&echoService, nil)
	return server.Serve(listener)
}

func connectGRPC(address string) (echoFunc, error) {
	client, err := grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(),
		grpc.WithInitialWindowSize(windowBytes),
		grpc.WithInitialConnWindowSize(windowBytes))
	return func(payload []byte) ([]byte, error) {
		reply := new(wrapperspb.BytesValue)
		err := client.Invoke(context.Background(), "/echo.Echo/Echo", wrapperspb.Bytes(payload), reply)
		return reply.Value, err
	}, err
}
