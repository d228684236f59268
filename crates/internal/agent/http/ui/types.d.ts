// The types that several modules share. This file is not served.

type Maybe<T> = T | null | undefined;
type Texts = Record<string, string>;
/** `unknown` means that no failure is known, but that there may be one. */
type Health = "passing" | "warning" | "critical" | "unknown";

type Page = import("./assets/live.js").Page;
type Feed<T> = import("./assets/live.js").Feed<T>;

/** Content of an element. False and missing values are skipped, so that `condition && node` works. */
type Child = Node | string | number | false | null | undefined | Child[];
type Attributes = Record<string, string | number | boolean | undefined | ((event: Event) => unknown)>;
/** The element that a selector such as `input.wide` makes. */
type ElementOf<Selector> = Selector extends `${infer Tag}.${string}`
  ? ElementOf<Tag>
  : Selector extends keyof HTMLElementTagNameMap ? HTMLElementTagNameMap[Selector] : SVGElement;

type QueryParams = Record<string, string | number | boolean | undefined>;
interface RequestOptions {
  /** `dc` defaults to the open datacenter. */
  params?: QueryParams;
  /** Bytes, or a value that is sent as JSON. */
  body?: unknown;
  /** Further statuses that are no error. With 404, the data is null. */
  accept?: number[];
  /** Replaces the user's token. */
  token?: string;
  signal?: AbortSignal;
}

/** A path below `/v1/`, or a function that makes several requests with `read` and returns JSON. A function is polled. */
type FeedSource<T> = string | ((read: FeedReader) => Promise<T>);
type FeedReader = <R>(path: string, options?: RequestOptions) => Promise<R>;
interface FeedOptions extends Pick<RequestOptions, "params" | "accept"> {
  /** Polls at this interval in milliseconds, in place of a blocking query. */
  every?: number;
  /** Also polls whenever the data or the index of this feed has changed. */
  after?: Feed<unknown>;
  /** The page does without this data: if the agent cannot provide it, that is no outage. */
  optional?: boolean;
}

interface ListSpec<T> {
  noun: string;
  plural?: string;
  columns: [head: string, classes: string, cell: (row: T) => Child][];
  key: (row: T) => string;
  /** What the search looks through. */
  text: (row: T) => string;
  /** The first one is the default. */
  filters?: [name: string, label: string, test: (row: NoInfer<T>) => boolean][];
  /** Further controls. */
  tools?: Child;
}

type AssessedInstance = ReturnType<typeof import("./assets/health.js").withSidecars>[number];

/** The parts of the HTTP API's JSON that the UI reads. Go sends an empty list or map as null, or omits it. */
declare namespace Api {
  interface Check {
    Node: string; CheckID: string; Name: string; Status: string; Notes: string; Output: string; Type: string;
    ServiceID: string; ServiceName: string;
  }
  interface Node { Node: string; Address: string; ID: string; Meta: Maybe<Texts>; TaggedAddresses: Maybe<Texts> }
  interface NodeInfo extends Node { Services: Service[]; Checks: Check[] }
  interface NodeServices { Node: Node; Services: Maybe<Service[]> }
  interface Upstream {
    DestinationName: string; DestinationType?: string; DestinationPeer?: string; Datacenter?: string;
    LocalBindAddress?: string; LocalBindPort?: number; LocalBindSocketPath?: string;
  }
  interface Service {
    ID: string; Service: string; Kind?: string; Tags: Maybe<string[]>; Address: string; Port?: number;
    SocketPath?: string; Meta: Maybe<Texts>;
    Proxy?: { DestinationServiceName?: string; DestinationServiceID?: string; Mode?: string; Upstreams?: Upstream[] };
  }
  interface Instance { Node: Node; Service: Service; Checks: Maybe<Check[]> }
  type ServiceTags = Record<string, Maybe<string[]>>;
  interface GatewayService { Service: { Name: string }; Port?: number; Protocol?: string; Hosts?: string[] }
  interface Counts { Name?: string; Total: number; Passing: number; Warning: number; Critical: number }
  interface Overview { Nodes: Maybe<Counts[]>; Services: Maybe<Counts[]> }
  interface Server {
    Name: string; Address: string; SerfStatus: string; Version: string; Leader: boolean; Voter: boolean;
    Healthy: boolean; LastContact: string; LastIndex: number;
  }
  interface Autopilot { Healthy: boolean; FailureTolerance: number; Servers: Maybe<Server[]> }
  interface ListedMember { Name: string; Tags: Texts }
  interface Member { Tags: Texts; Status: number; StatusAgeSeconds: number; Why: string[] | null }
  interface Session {
    ID: string; Name: string; Behavior: string; TTL: string; NodeChecks: Maybe<string[]>;
    ServiceChecks: Maybe<{ ID: string }[]>;
  }
  interface Key { Key: string; Value: string | null; Session?: string; ModifyIndex: number }

  interface Neighbour {
    Name: string; Datacenter: string; PeerName?: string; InstanceCount: number; ChecksWarning: number;
    ChecksCritical: number; Source: string; Intention: { Allowed: boolean; HasPermissions: boolean };
    Nodes?: Maybe<string[]>;
    /** The UI adds it. */
    health?: Health;
  }
  interface Topology {
    Protocol: string; Upstreams: Maybe<Neighbour[]>; Downstreams: Maybe<Neighbour[]>; FilteredByACLs: boolean;
    TransparentProxy: boolean;
  }
  interface Comparison {
    Name: string; Exact?: string; Prefix?: string; Suffix?: string; Contains?: string; Regex?: string;
    Invert?: boolean; IgnoreCase?: boolean;
  }
  interface HttpMatch {
    PathExact?: string; PathPrefix?: string; PathRegex?: string; CaseInsensitive?: boolean; Methods?: string[];
    Header?: Comparison[]; QueryParam?: Comparison[];
  }
  interface Route {
    Match?: { HTTP?: HttpMatch };
    Destination?: { Service?: string; PrefixRewrite?: string; RequestTimeout?: string; NumRetries?: number };
  }
  interface ChainNode {
    Name: string;
    Routes?: { Definition: Route; NextNode: string }[];
    Splits?: { Weight: number; NextNode: string }[];
    Resolver?: { Default?: boolean; Target: string; RequestTimeout?: string; Failover?: { Targets?: string[] } };
    LoadBalancer?: { Policy?: string };
  }
  interface Target {
    Service: string; ServiceSubset?: string; Datacenter?: string; Peer?: string; External?: boolean; SNI?: string;
    ConnectTimeout?: string; Subset?: { Filter?: string; OnlyPassing?: boolean }; MeshGateway?: { Mode?: string };
  }
  /** A config entry that chains are compiled from. */
  interface ChainEntry {
    Kind: string; Name: string; Redirect?: { Service?: string }; Splits?: { Service?: string; ServiceSubset?: string }[];
  }
  interface Chain {
    ServiceName: string; Datacenter: string; Protocol: string; Default?: boolean; StartNode: string;
    Nodes: Record<string, ChainNode>; Targets: Record<string, Target>;
  }

  type Pair = { source: string; destination: string };
  interface Permission { Action: string; HTTP?: HttpMatch; JWT?: unknown }
  interface Intention {
    SourceName: string; SourcePeer?: string; DestinationName: string; Action?: string; Permissions?: Permission[];
    Description?: string; Precedence: number; JWT?: unknown;
  }
  interface Source {
    Name: string; Peer?: string; Action?: string; Permissions?: Permission[]; Description?: string;
    LegacyID?: string; LegacyMeta?: Texts;
  }
  interface IntentionsEntry { Kind: string; Name: string; Sources: Source[]; ModifyIndex: number; JWT?: unknown }

  interface Link { ID: string; Name: string }
  interface TokenUse {
    AccessorID: string; Description: string; LastUsed: string | null; LastAddress: string;
    Reads: number; Writes: number; Denied: number; Limited: number; Open: number; Held: boolean; Rate: number;
  }
  interface TokenUsage {
    CountedSince: string | null; Caveats: string[]; Tokens: TokenUse[];
    UnknownTokens: { Address: string; Calls: number; LastSeen: string | null }[];
  }
  interface TemplatedPolicy { TemplateName: string; TemplateVariables?: Maybe<{ name?: string }>; Datacenters?: Maybe<string[]> }
  /** A token, a policy or a role. */
  interface AclRecord {
    ID?: string; AccessorID?: string; SecretID?: string; Name?: string; Description: string; Rules?: string;
    Datacenters?: Maybe<string[]>; Policies?: Maybe<Link[]>; Roles?: Maybe<Link[]>; Local?: boolean;
    ServiceIdentities?: Maybe<{ ServiceName: string }[]>;
    NodeIdentities?: Maybe<{ NodeName: string; Datacenter: string }[]>;
    TemplatedPolicies?: Maybe<TemplatedPolicy[]>; ExpirationTime?: string; ModifyIndex: number;
  }

  interface Peering {
    Name: string; State: string; PeerServerAddresses?: string[]; Remote?: { Datacenter: string };
    StreamStatus: { ImportedServices: Maybe<string[]>; ExportedServices: Maybe<string[]>; LastHeartbeat: Maybe<string> };
  }
  interface Progress { Unacknowledged: number; LagSeconds: number; Rejected: number; LastError: string }
}

/** The views of `crates/internal/server/admin/src/view.rs`. */
declare namespace Port {
  interface Conn {
    id: number; peer: string; route: string; state: string; certificate_names: string[]; age_ms: number;
    tls: { version: string; alpn: string | null; sni: string | null } | null;
    current: { method: string; age_ms: number } | null;
    bytes_in: number; bytes_out: number; calls: number; errors: number; streams: number;
  }
  interface Route { label: string; byte: number | null; alpn: string | null; live: number; accepted: number }
  interface Method {
    method: string; calls: number; errors: number; rate: number; p50_ms: number | null; p99_ms: number | null;
  }
  interface Closed { peer: string; reason: string; detail: string; ordinary: boolean; ago_ms: number; count: number }
  interface Slow { method: string; peer: string; ms: number; ended_ms_ago: number; errored: boolean }
  interface Snapshot {
    server: { node: string; datacenter: string; version: string; rpc_address: string; up_ms: number };
    conns: Conn[]; conns_total: number; routes: Route[]; methods: Method[]; closed: Closed[]; slow: Slow[];
  }
}
