//! The state machine against a model of Envoy, over a wire that delays each direction at random.
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use fastrand::Rng;

use super::*;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const KINDS: [ResourceType; 4] = [Cluster, Endpoints, Listener, Route];

/// The model. Like Envoy, it applies a part of a response that it rejects, and a changed parent needs its children again. It sends no
/// request for clusters while a cluster is warming.
#[derive(Default)]
struct Proxy {
    held: [BTreeMap<String, Resource>; 5],
    subscribed: [BTreeSet<String>; 5],
    /// Children that a warming parent waits for.
    awaited: BTreeSet<(ResourceType, String)>,
    requested: [bool; 5],
    outbox: VecDeque<DeltaDiscoveryRequest>,
    /// Requests for clusters that wait for the end of the warming.
    paused: Vec<DeltaDiscoveryRequest>,
}

impl Proxy {
    fn send(&mut self, kind: ResourceType, mut request: DeltaDiscoveryRequest) {
        if !std::mem::replace(&mut self.requested[kind as usize], true) {
            let versions = self.held[kind as usize].iter().map(|(name, it)| (name.clone(), it.version().to_string()));
            request.initial_resource_versions = versions.collect();
        }
        if kind == Cluster {
            self.paused.push(request);
        } else {
            self.outbox.push_back(request);
        }
        if !self.awaited.iter().any(|(kind, _)| *kind == Endpoints) {
            self.outbox.extend(self.paused.drain(..));
        }
    }

    fn connect(&mut self) {
        (self.requested, self.outbox, self.paused) = Default::default();
        for kind in KINDS {
            let resource_names_subscribe: Vec<_> = self.subscribed[kind as usize].iter().cloned().collect();
            if kind.child().is_some() || !resource_names_subscribe.is_empty() {
                self.send(kind, DeltaDiscoveryRequest { resource_names_subscribe, ..request(kind) });
            }
        }
    }

    fn take(&mut self, response: DeltaResponse, rejects: bool) {
        let kind = response.kind;
        // A rejected response has at least one resource that is not applied.
        let applied = response.resources.into_iter().skip(usize::from(rejects));
        for resource in
            applied.filter(|it| kind.child().is_some() || self.subscribed[kind as usize].contains(it.name()))
        {
            let name = resource.name().to_owned();
            self.awaited.remove(&(kind, name.clone()));
            let is_new = self.held[kind as usize].insert(name.clone(), resource.clone()) != Some(resource);
            self.awaited.extend(kind.child().filter(|_| is_new).map(|child| (child, name)));
        }
        // Envoy reports rejected endpoints to every cluster, which ends its warming.
        self.awaited.retain(|(of, _)| !(rejects && kind == Endpoints && *of == Endpoints));
        for name in response.removed.iter().filter(|_| !rejects) {
            self.held[kind as usize].remove(&**name);
            self.awaited.remove(&(kind, name.to_string()));
        }
        if let Some(child) = kind.child() {
            let wanted: BTreeSet<_> = self.held[kind as usize].keys().cloned().collect();
            let before = std::mem::replace(&mut self.subscribed[child as usize], wanted.clone());
            self.held[child as usize].retain(|name, _| wanted.contains(name));
            self.awaited.retain(|(of, name)| *of != child || wanted.contains(name));
            if wanted != before {
                let change = DeltaDiscoveryRequest {
                    resource_names_subscribe: wanted.difference(&before).cloned().collect(),
                    resource_names_unsubscribe: before.difference(&wanted).cloned().collect(),
                    ..request(child)
                };
                self.send(child, change);
            }
        }
        let error_detail = rejects.then(Status::default);
        self.send(kind, DeltaDiscoveryRequest { response_nonce: response.nonce, error_detail, ..request(kind) });
    }
}

#[derive(Default)]
struct World {
    stream: DeltaStream,
    resources: Resources,
    proxy: Proxy,
    wire: VecDeque<DeltaResponse>,
    unanswered: [bool; 5],
}

impl World {
    fn change(&mut self, rng: &mut Rng) {
        let mut resources = Vec::new();
        for (parent, child) in [(Cluster, Endpoints), (Listener, Route)] {
            for name in NAMES {
                if rng.u8(..5) > 0 {
                    resources.extend([parent, child].map(|kind| resource(kind, name, rng.u8(..8) / 6)));
                }
            }
        }
        let resources = Resources::new(resources).allowing_empty(Cluster).allowing_empty(Listener);
        self.resources = resources.sharing_with(&self.resources);
        self.stream.set_resources(self.resources.clone());
        self.transmit();
    }

    fn reconnect(&mut self) {
        (self.stream, self.wire, self.unanswered) = Default::default();
        self.stream.set_resources(self.resources.clone());
        self.proxy.connect();
    }

    fn transmit(&mut self) {
        while let Some(response) = self.stream.poll_response() {
            let waits_for = |kinds: [ResourceType; 2]| kinds.iter().any(|kind| self.unanswered[*kind as usize]);
            match response.kind {
                Listener | Route => assert!(!waits_for([Cluster, Endpoints]), "{response:?} overtakes a cluster"),
                Endpoints => assert!(response.removed.iter().all(|name| self.resources.get(Cluster, name).is_none())),
                _ => assert!(response.removed.is_empty() || !waits_for([Listener, Route]), "{response:?} is early"),
            }
            assert!(
                !std::mem::replace(&mut self.unanswered[response.kind as usize], true),
                "two at once: {response:?}"
            );
            self.wire.push_back(response);
        }
    }

    fn deliver_request(&mut self) {
        let Some(request) = self.proxy.outbox.pop_front() else { return };
        if let Ok(Received::Ack(kind) | Received::Nack(kind)) = receive(&mut self.stream, &request) {
            self.unanswered[kind as usize] = false;
        }
        self.transmit();
    }

    fn deliver_response(&mut self, rejects: bool) {
        if let Some(response) = self.wire.pop_front() {
            self.proxy.take(response, rejects);
        }
    }

    /// Delivers everything. The exchange must end by itself, whichever types the proxy rejects.
    fn settle(&mut self, rejected: &[ResourceType]) {
        for _ in 0..200 {
            self.deliver_request();
            self.deliver_response(self.wire.front().is_some_and(|response| rejected.contains(&response.kind)));
        }
        assert!(self.wire.is_empty() && self.proxy.outbox.is_empty(), "the exchange does not end");
    }
}

fn simulate(seed: u64) {
    let (mut rng, mut world) = (Rng::with_seed(seed), World::default());
    world.change(&mut rng);
    world.reconnect();
    let may_reject = rng.bool();
    for _ in 0..rng.usize(..120) {
        match rng.u8(..40) {
            0 => world.reconnect(),
            1..8 => world.change(&mut rng),
            8..25 => world.deliver_request(),
            _ => world.deliver_response(may_reject && rng.u8(..4) == 0),
        }
    }
    if may_reject {
        world.settle(&KINDS.into_iter().filter(|_| rng.bool()).collect::<Vec<_>>());
        world.change(&mut rng);
    }
    world.settle(&[]);
    for kind in KINDS {
        let held: Vec<_> = world.proxy.held[kind as usize].values().cloned().collect();
        assert_eq!(held, world.resources.of(kind));
    }
    assert_eq!(world.proxy.awaited, BTreeSet::new(), "a parent is still warming");
}

#[test]
fn a_proxy_that_answers_late_rejects_and_reconnects_ends_with_the_current_configuration() {
    for seed in 0..1000 {
        assert!(std::panic::catch_unwind(|| simulate(seed)).is_ok(), "seed {seed}");
    }
}
