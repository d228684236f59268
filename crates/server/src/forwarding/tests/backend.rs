//! The typed entry, and routing by types.
use futures_util::FutureExt;
use proconsul_backend::{Backend, CallError, Origin};
use proconsul_services::{Appended, Log, call};
use proconsul_state::{Entry, Outcome};
use proconsul_structs::methods::kvs::{Apply, Get};

use super::*;

#[tokio::test]
async fn a_typed_read_is_answered_in_its_turn_and_a_watch_follows_writes() {
    let server = server(true, LEADER);
    let context = &server.forward.methods.services().context;
    context.store.follow(&context.lot);
    tokio::spawn(Arc::clone(&context.lot).run());
    let set = async |key: &'static str, flags| {
        let request = KvsRequest { dir_ent: DirEntry { key: key.into(), flags, ..DirEntry::default() }, ..write("") };
        server.backend.call::<Apply>(Origin::local(), request).await.unwrap();
    };
    set("a", 1).await;
    let mut watch = server.backend.watch::<Get>(Origin::local(), read(false));
    let first = watch.next().now_or_never().expect("a read does not wait").unwrap();
    assert_eq!(first.entries.unwrap()[0].flags, 1);

    let mut next = Box::pin(watch.next());
    assert!((&mut next).now_or_never().is_none());
    assert_eq!(context.lot.counts().parked, 1);
    set("a", 2).await;
    assert_eq!(next.await.unwrap().entries.unwrap()[0].flags, 2);
    assert_eq!(server.called(), []);
}

#[tokio::test(start_paused = true)]
async fn a_typed_call_is_forwarded_and_its_errors_are_types() {
    let follower = server(false, LEADER);
    follower.others.answers.lock().push_back(Ok(to_vec(&true).unwrap().into()));
    assert_eq!(follower.backend.call::<Apply>(Origin::local(), write("")).await, Ok(true));
    assert_eq!(follower.called(), [to(LEADER, "KVS.Apply")]);

    let lost = "rpc error making call: EOF";
    follower.others.answers.lock().push_back(Err(Fault::answer(lost)));
    assert_eq!(follower.backend.call::<Apply>(Origin::local(), write("")).await, Err(CallError::Failed(lost.into())));
    assert_eq!(follower.called().len(), 1, "a write that may have been applied is not sent again");

    let leaderless = server(false, "");
    assert_eq!(leaderless.backend.call::<Apply>(Origin::local(), write("")).await, Err(CallError::NoLeader));
}

#[tokio::test(start_paused = true)]
async fn the_text_of_a_handlers_error_forwards_nothing() {
    for text in [WireText::NO_LEADER, WireText::NO_PATH_TO_DATACENTER] {
        let refusal = text.clone();
        let register =
            |methods: &mut Methods| methods.add::<Get>(call::immediate(move |_, _| Err(refusal.clone().into())));
        let mut follower = server_with(false, LEADER, |context| context, register);
        assert_eq!(follower.call::<Get>(&read(true)).await, Err(text.to_string()));
        assert_eq!(follower.called(), []);
    }
}

/// Log of a leader that is deposed while its first entry waits.
struct DeposedLog(Arc<Role>, Failure);

impl Log for DeposedLog {
    fn append(&self, entry: Entry) -> Appended {
        self.propose(entry).into()
    }

    fn propose(&self, _: Entry) -> Attempt<Outcome> {
        let (role, failure) = (Arc::clone(&self.0), self.1.clone());
        Attempt::pending(async move {
            role.leads.store(false, SeqCst);
            Err(failure)
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_forwards_a_write_only_if_its_log_has_rejected_it() {
    for (failure, forwarded) in [(Failure::NOT_LEADER, 1), (Fault::answer("leadership lost").into(), 0)] {
        let role = Arc::new(Role { leads: AtomicBool::new(true), leader: Mutex::new(LEADER.into()) });
        let log = Arc::new(DeposedLog(Arc::clone(&role), failure));
        let deposed = |context| proconsul_services::Context { log, leadership: role, ..context };
        let mut server = server_with(false, LEADER, deposed, |_| {});
        assert_eq!(server.call::<Apply>(&write("")).await.is_ok(), forwarded == 1);
        assert_eq!(server.called().len(), forwarded);
    }
}
