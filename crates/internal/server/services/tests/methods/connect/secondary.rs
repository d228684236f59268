//! Intermediates from a primary datacenter.
use std::{sync::Mutex, time::Duration};

use proconsul_backend::CallError;
use proconsul_ca::{Csr, Signer, Terms};
use proconsul_netrpc::{Answer, Fault, HandlerFuture, Registry, Reply};
use proconsul_services::{Context, Entrance};
use proconsul_state::{Entry, WatchSet};
use proconsul_structs::{
    METHODS,
    connect_ca::{CaConsulProviderState, CaOp, CaRequest},
    methods::connect_ca::{Roots, SignIntermediate},
};
use proconsul_types::Listener;
use tower_service::Service;

use super::*;

/// Answer of the primary datacenter to `SignIntermediate`; `None`: its real one.
type Forged = Arc<Mutex<Option<Result<String, Fault>>>>;

/// Two datacenters. The secondary one has its first intermediate.
struct Federation {
    primary: Server,
    secondary: Arc<Services>,
    forged: Forged,
    _running: (Arc<Entrance>, JoinSet<()>),
}

impl Federation {
    async fn new() -> Self {
        let (primary, mut features, forged) =
            (founded(Features::default()).await, Features::default(), Forged::default());
        features.primary_datacenter = "dc1".into();
        let context = Context::clone(&Server::with_features(Features::default()).services().context);
        let secondary = Services::new(Context { datacenter: "dc2".into(), ..context }, features);
        let entrance = entrance(&secondary, Arc::clone(primary.services()), Arc::clone(&forged));
        secondary.calls.connect(&entrance);
        let task = run_task(&secondary, "certificate authority");
        let federation = Self { primary, secondary, forged, _running: (entrance, task) };
        federation.until(|_| true).await;
        federation
    }

    /// Waits until the secondary datacenter has such an active root.
    async fn until(&self, is_wanted: impl Fn(&CaRoot) -> bool) {
        let mut stored = StoredCa::current(&self.secondary);
        while !stored.active().is_some_and(&is_wanted) {
            tokio::time::timeout(Duration::from_secs(30), stored.outdated(&self.secondary)).await.unwrap();
            stored = StoredCa::current(&self.secondary);
        }
    }
}

/// Leads the two methods of replication to the primary datacenter, and all others to the secondary one.
fn entrance(secondary: &Arc<Services>, primary: Arc<Services>, forged: Forged) -> Arc<Entrance> {
    let mut registry = Registry::new(&METHODS, Listener::Rpc);
    secondary.register(&mut registry, &mut Registry::new(&METHODS, Listener::Insecure));
    let own = registry.into_service();
    Arc::new(move |call| {
        let method = call.info.method.name;
        if !matches!(method, "ConnectCA.Roots" | "ConnectCA.SignIntermediate") {
            return own.clone().call(call);
        }
        let (primary, body, forged) = (ServerBackend::of(&primary), call.body.to_vec(), forged.lock().unwrap().clone());
        HandlerFuture::pending(async move {
            let fault = |error: CallError| Fault::answer(error.to_string());
            Ok(Answer::Now(match (method, forged) {
                ("ConnectCA.Roots", _) => Reply::value(
                    primary.call::<Roots>(Origin::local(), from_slice(&body).unwrap()).await.map_err(fault)?,
                ),
                (_, None) => Reply::value(
                    primary
                        .call::<SignIntermediate>(Origin::local(), from_slice(&body).unwrap())
                        .await
                        .map_err(fault)?,
                ),
                (_, Some(forged)) => Reply::value(forged?),
            }))
        })
    })
}

fn state(services: &Services) -> CaConsulProviderState {
    CaConsulProviderState::clone(&services.context.store.snapshot().records(&mut WatchSet::off()).1[0])
}

#[tokio::test]
async fn a_secondary_datacenter_follows_a_rotation() {
    let both = Federation::new().await;
    let old = active(both.primary.services());
    assert!(signs_under(&both.secondary, &old).await);
    configure(both.primary.services(), json!({"PrivateKeyBits": 384})).await.unwrap();
    let new = active(both.primary.services());
    both.until(|root| root.id == new.id).await;
    assert!(signs_under(&both.secondary, &old).await && signs_under(&both.secondary, &new).await);
    assert_eq!(StoredCa::current(&both.secondary).roots.len(), 2);
}

#[tokio::test]
async fn an_intermediate_is_renewed_after_half_of_its_life() {
    let both = Federation::new().await;
    let (root, mut own, before) = (state(both.primary.services()), state(&both.secondary), active(&both.secondary));
    let key_of = |state: &CaConsulProviderState| PrivateKey::parse(state.private_key.reveal()).unwrap();
    let signer = Signer::new(Certificate::parse(&root.root_cert).unwrap(), key_of(&root)).unwrap();
    let csr = Csr::parse(key_of(&own).request(&named("")).unwrap().as_bytes()).unwrap().verify().unwrap();
    let aged = Terms { serial: 1, not_before: now() - 5100, not_after: now() + 4900 };
    own.intermediate_cert = signer.intermediate(&csr, aged).unwrap().into();
    let request = CaRequest { op: CaOp::SetProviderState, provider_state: Some(own), ..CaRequest::default() };
    both.secondary.apply(Entry::ConnectCa(Box::new(request))).await.unwrap();
    both.until(|root| root.signing_key_id != before.signing_key_id).await;
    assert_eq!(active(&both.secondary).intermediate_certs.unwrap().len(), 2);
    assert!(signs_under(&both.secondary, &before).await);
}

#[tokio::test]
async fn a_primary_datacenter_that_refuses_or_errs_leaves_the_old_key_in_use() {
    let both = Federation::new().await;
    let before = active(&both.secondary);
    let terms = Terms { serial: 1, not_before: now(), not_after: now() + 3600 };
    let stranger = |domain| Ok(Signer::new_root(key(), domain, terms).unwrap().certificate().to_pem());
    for (answer, text) in [
        (Err(Fault::answer("Permission denied")), "Permission denied"),
        (stranger("other.consul"), "it is not for"),
        (stranger(DOMAIN), "the active root has not signed it"),
        (Ok(state(&both.secondary).intermediate_cert.to_string()), "different private key"),
    ] {
        *both.forged.lock().unwrap() = Some(answer);
        let refusal = configure(&both.secondary, json!({"PrivateKeyBits": 384})).await.unwrap_err();
        assert!(refusal.contains(text), "{refusal}");
        assert!(active(&both.secondary) == before && signs_under(&both.secondary, &before).await);
    }
    configure(&both.secondary, json!({"LeafCertTTL": "2h"})).await.expect("it needs no new key");
    *both.forged.lock().unwrap() = None;
    configure(&both.secondary, json!({"PrivateKeyBits": 384})).await.unwrap();
    assert_ne!(active(&both.secondary).signing_key_id, before.signing_key_id);
}
