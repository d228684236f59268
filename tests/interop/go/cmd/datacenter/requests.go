package main

import (
	"time"

	"proconsul.test/interop/peer"
)

// Consul's codec writes every field, also the empty ones, and a server has to decode them. So these types have all the fields that
// an agent sends, unlike their shorter namesakes in package peer.

type object = map[string]any

type catalogNode struct {
	ID, Node, Address     string
	TaggedAddresses, Meta map[string]string
}

type nodeService struct {
	Kind, ID, Service, Address, SocketPath, PeerName string
	Tags                                             []string
	Meta                                             map[string]string
	TaggedAddresses, Locality                        *struct{}
	Port                                             int
	Weights                                          peer.Weights
	EnableTagOverride, LocallyRegisteredAsSidecar    bool
	Proxy                                            proxyConfig
	Connect                                          struct {
		Native                   bool
		SidecarService, PeerMeta *struct{}
	}
	peer.RaftIndex
}

type proxyConfig struct {
	DestinationServiceName, DestinationServiceID, Mode         string
	LocalServiceAddress, LocalServiceSocketPath, MutualTLSMode string
	LocalServicePort                                           int
	EnvoyExtensions, Config, Upstreams                         *struct{}
	MeshGateway                                                struct{ Mode string }
	Expose                                                     struct {
		Checks bool
		Paths  []string
	}
	TransparentProxy struct {
		OutboundListenerPort int
		DialedDirectly       bool
	}
	AccessLogs struct {
		Enabled, DisableListenerLogs       bool
		Type, Path, JSONFormat, TextFormat string
	}
}

type healthCheck struct {
	Node, CheckID, Name, Status, Notes, Output, ServiceID, ServiceName string
	Type, Interval, Timeout, PeerName                                  string
	ServiceTags                                                        []string
	ExposedPort                                                        int
	Definition                                                         checkDefinition
	peer.RaftIndex
}

type checkDefinition struct {
	HTTP, TLSServerName, Method, Body, TCP, UDP, H2PING, OSService       string
	DockerContainerID, Shell, GRPC, AliasNode, AliasService, SessionName string
	TLSSkipVerify, DisableRedirects, TCPUseTLS, H2PingUseTLS, GRPCUseTLS bool
	Interval, Timeout, DeregisterCriticalServiceAfter, TTL               time.Duration
	OutputMaxSize                                                        uint
	Header                                                               map[string][]string
	ScriptArgs                                                           []string
}

type registerRequest struct {
	Datacenter, ID, Node, Address, PeerName, Token string
	TaggedAddresses, NodeMeta                      map[string]string
	Service                                        *nodeService
	Check                                          *healthCheck
	Checks                                         []*healthCheck
	Locality                                       *struct{}
	SkipNodeUpdate                                 bool
	peer.RaftIndex
}

func registration(node int, token string, instance *nodeService, check *healthCheck) *registerRequest {
	record := nodeRecord(node)
	return &registerRequest{
		Datacenter: peer.Datacenter, ID: record.ID, Node: record.Node, Address: record.Address, Token: token,
		TaggedAddresses: record.TaggedAddresses, NodeMeta: record.Meta, Service: instance, Check: check, SkipNodeUpdate: true,
	}
}

type deregisterRequest struct{ Datacenter, Node, ServiceID, CheckID, PeerName, Token string }

type tokenRequest struct {
	Datacenter, TokenID, TokenIDType string
	Expanded                         bool
	peer.QueryOptions
}

type policiesRequest struct {
	Datacenter string
	PolicyIDs  []string
	peer.QueryOptions
}

type coordinateRequest struct {
	Datacenter, Node, Segment, Token string
	Coord                            struct {
		Vec                       []float64
		Error, Adjustment, Height float64
	}
}
