//! Single incidents on the virtual clock: a datacenter that dies, a server that is cut off, an election.
use proconsul_gossip::MemberChange;
use proconsul_mux::Route;
use proconsul_router::{
    Area, HOLD, NoRoute, Policy, ServerMeta,
    internal::{PolicyExt, until_stream_moves},
};
use proconsul_types::{Rejected, WireText, internal::token_limit};
use tokio::{io::AsyncReadExt, task::JoinHandle};

use super::{
    faults::{member, with_machine},
    network::WATCH,
    *,
};

impl Run {
    /// Starts the router of a server, or with `is_sticky` the router of a client agent.
    fn start(is_sticky: bool) -> Self {
        let directory = Directory::new("dc1", "own", Order::Balanced, 1).with_leader_checks();
        let run = Self::over(if is_sticky { directory.sticky() } else { directory }, Network::new(None, false), 1);
        let router = run.router.clone();
        tokio::spawn(async move { router.run().await });
        run
    }

    /// Starts the router of a client agent, with its policy.
    fn agent() -> Self {
        Self::agent_with(Directory::sticky)
    }

    fn agent_with(configure: fn(Directory) -> Directory) -> Self {
        proconsul_testkit::ensure_seeded();
        let network = Run::new(0, None, false).network;
        let directory = configure(Directory::new("dc1", "own", Order::Balanced, 1));
        let router = Router::with_policy(directory, network.clone(), RouterOptions::default(), Policy::CONSUL_AGENT);
        let server = |node: usize| ServerMeta::at("dc1", NODES[node], address(0, node));
        router.set_servers("dc1", (0..NODES.len()).map(server).collect());
        let maintained = router.clone();
        tokio::spawn(async move { maintained.run().await });
        Self { network, router }
    }

    /// Reports a member event of the LAN pool for a server of [`Run::agent`].
    fn report(&self, node: usize, change: MemberChange) {
        self.router.member_changed(Area::Lan, change, &member(0, node));
    }

    fn set_dc2(&self, condition: Condition) {
        (0..NODES.len()).for_each(|node| self.network.world().set(address(1, node), condition));
    }

    /// Changes the first `count` servers of the router's own datacenter.
    fn set_leader(&self, count: usize, has_leader: bool) {
        (0..count).for_each(|node| with_machine(&self.network, address(0, node), |it| it.has_leader = has_leader));
    }

    async fn fails(&self, write: Option<u64>, within: Duration) -> RouteError {
        timeout(within, call(&self.router, "dc2", write)).await.expect("it ends in time").expect_err("dc2 is down")
    }

    fn watch(&self) -> JoinHandle<bool> {
        let router = self.router.clone();
        let query = Outgoing { method: WATCH, repeatable: true, waits: true, ..Outgoing::default() };
        tokio::spawn(async move { router.call(Destination::Datacenter("dc1"), query).await.is_ok() })
    }

    /// Opens a stream. Its task finishes when the stream fails.
    async fn stream(&self) -> (Arc<str>, JoinHandle<bool>) {
        let mut stream = self.router.open(Destination::Datacenter("dc1"), Route::InternalGrpc).await.unwrap();
        let (router, server) = (self.router.clone(), Arc::clone(&stream.server));
        let name = Arc::clone(&server.name);
        let fails = async move {
            tokio::select! {
                biased;
                () = until_stream_moves(&router, &server) => true,
                read = stream.read_u8() => read.is_err(),
            }
        };
        (name, tokio::spawn(fails))
    }

    fn total(&self, count: fn(&network::Machine) -> u64) -> u64 {
        self.network.world().machines.values().map(count).sum()
    }
}

#[tokio::test(start_paused = true)]
async fn a_datacenter_that_refuses_connections_fails_at_once_and_serves_the_first_call_after_its_return() {
    let run = Run::start(false);
    run.read_at_once(1).await.unwrap();
    run.set_dc2(Condition::Down);
    for number in 0..20 {
        // At first each server is tried, and later only one.
        let round_trips = if number < 3 { 6 } else { 2 };
        let error = run.fails((number % 2 == 0).then_some(number), round_trip(1) * round_trips).await;
        assert!(error.wire_text().as_str().ends_with("connection refused"), "{error:?}");
        sleep(SEC).await;
    }
    run.set_dc2(Condition::Up);
    run.succeeds("dc2", Some(99), SEC).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_datacenter_whose_dials_time_out_fails_at_once_and_is_probed_in_the_background() {
    for condition in [Condition::Frozen, Condition::CutOff] {
        let run = Run::start(false);
        run.read_at_once(1).await.unwrap();
        run.set_dc2(condition);
        run.fails(None, SEC * 60).await;
        sleep(SEC * 3).await;
        for number in 0..300 {
            let error = run.fails((number % 2 == 0).then_some(number), MS).await;
            assert!(matches!(error, RouteError::NoRoute(NoRoute::NoServer)), "{error:?}");
            run.succeeds("dc3", None, MS * 100).await.unwrap();
            sleep(MS * 500).await;
        }
        run.network.world().set(address(1, 3), Condition::Up);
        let back = async {
            while call(&run.router, "dc2", None).await.is_err() {
                sleep(MS * 50).await;
            }
        };
        timeout(SEC * 2, back).await.expect("one server is enough");
        assert!(run.network.world().applied.is_empty(), "no rejected write was sent");
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_silence_of_a_datacenter_costs_no_error() {
    let run = Run::start(false);
    for _ in 0..3 {
        run.read_at_once(1).await.unwrap();
        run.set_dc2(Condition::CutOff);
        let reads = join_all((0..20).map(|_| run.succeeds("dc2", None, HOLD)));
        let heal = async {
            sleep(SEC * 3).await;
            run.set_dc2(Condition::Up);
        };
        assert_eq!(tokio::join!(reads, heal).0, vec![Ok(()); 20]);
        sleep(SEC * 60).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_verdict_of_gossip_counts_once_a_probe_confirms_it() {
    for condition in [Condition::Up, Condition::CutOff] {
        let run = Run::start(false);
        run.set_dc2(condition);
        (0..NODES.len()).for_each(|node| run.router.member_changed(Area::Wan, MemberChange::Failed, &member(1, node)));
        if condition == Condition::Up {
            run.succeeds("dc2", None, SEC).await.unwrap();
        } else {
            sleep(SEC * 2).await;
            run.fails(None, MS).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn calls_leave_a_server_without_a_leader_and_its_write_is_applied_once() {
    for is_sticky in [false, true] {
        let run = Run::start(is_sticky);
        run.set_leader(2, false);
        let reads = join_all((0..10).map(|_| run.succeeds("dc1", None, SEC * 5)));
        let (write, reads) = tokio::join!(run.succeeds("dc1", Some(0), HOLD + SEC), reads);
        assert_eq!((write, reads), (Ok(()), vec![Ok(()); 10]));
        // The list is rebalanced several times meanwhile.
        for number in 1..600 {
            run.succeeds("dc1", (number % 2 == 0).then_some(number), MS * 100).await.unwrap();
            sleep(SEC).await;
        }
        run.check_writes(&[0, 2]).unwrap();
        assert_eq!(run.router.view().iter().filter(|server| server.remark.is_some()).count(), 2);
        run.set_leader(2, true);
        sleep(SEC * 5).await;
        assert!(run.router.view().iter().all(|server| server.remark.is_none()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_does_not_wait_for_the_dial_of_a_lost_machine() {
    let run = Run::start(true);
    run.network.world().set(address(0, 0), Condition::CutOff);
    run.succeeds("dc1", Some(1), SEC).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn blocking_queries_and_streams_leave_a_server_that_is_cut_off() {
    for quarter_seconds in 0..24 {
        for is_stream in [false, true] {
            let run = Run::start(true);
            let waiter = if is_stream { run.stream().await.1 } else { run.watch() };
            sleep(SEC * 10 + MS * 250 * quarter_seconds).await;
            run.set_leader(1, false);
            run.network.world().applied.insert(1, 1);
            // At default timing, a server takes up to 6.25 s more to notice that it has no leader.
            assert!(timeout(SEC * 7, waiter).await.expect("it has moved").unwrap());
            assert_ne!(&*run.stream().await.0, NODES[0]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_election_costs_no_error_and_moves_nothing() {
    for tenths in (1..65).step_by(3) {
        let run = Run::start(true);
        let watch = run.watch();
        let (_, stream) = run.stream().await;
        sleep(SEC * 3).await;
        run.set_leader(NODES.len(), false);
        let elect = async {
            sleep(MS * 100 * tenths).await;
            run.set_leader(NODES.len(), true);
        };
        let (read, write, ()) =
            tokio::join!(run.succeeds("dc1", None, HOLD), run.succeeds("dc1", Some(1), HOLD), elect);
        assert_eq!((read, write, run.check_writes(&[1])), (Ok(()), Ok(()), Ok(())));
        sleep(SEC * 10).await;
        assert!(watch.await.unwrap() && !stream.is_finished());
        assert_eq!(run.total(|machine| machine.watches), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn streams_do_not_leave_a_new_leader_for_the_followers_that_name_it_first() {
    for (leader, moves) in [(0, false), (1, true)] {
        let run = Run::start(true);
        let (_, stream) = run.stream().await;
        for node in 0..NODES.len() {
            with_machine(&run.network, address(0, node), |it| it.leader = address(0, leader).to_string());
        }
        run.set_leader(1, false);
        sleep(SEC * 20).await;
        assert_eq!(stream.is_finished(), moves, "the others follow server {leader}");
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_anywhere_streams_stay_and_checks_become_rare() {
    let run = Run::start(true);
    let watch = run.watch();
    let (_, stream) = run.stream().await;
    run.set_leader(NODES.len(), false);
    let error = timeout(HOLD + SEC, call(&run.router, "dc1", Some(1))).await.unwrap().unwrap_err();
    assert!(error.wire_text().as_str().ends_with("No cluster leader"));
    sleep(SEC * 40).await;
    let before = run.total(|machine| machine.attempts);
    sleep(SEC * 40).await;
    assert!(run.total(|machine| machine.attempts) - before <= 11 * NODES.len() as u64);
    assert!(!watch.is_finished() && !stream.is_finished());
    assert_eq!(run.total(|machine| machine.watches), 1);
}

#[tokio::test(start_paused = true)]
async fn a_write_is_not_given_up_while_its_server_pauses() {
    for seconds in [6, 30] {
        let run = Run::start(true);
        run.succeeds("dc1", None, SEC).await.unwrap();
        run.network.world().set(address(0, 0), Condition::Frozen);
        let thaw = async {
            sleep(SEC * seconds).await;
            run.network.world().set(address(0, 0), Condition::Up);
        };
        let (written, ()) = tokio::join!(call(&run.router, "dc1", Some(1)), thaw);
        written.unwrap();
        run.check_writes(&[1]).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_agent_changes_its_server_after_every_error_but_a_tokens_own_limit() {
    let forwarded = |text: &'static str| WireText::error_making_call(&WireText::other(text));
    for (error, changes) in [
        (WireText::NO_PATH_TO_DATACENTER, true),
        (WireText::DATACENTER_NOT_AVAILABLE, true),
        (WireText::RATE_LIMITED_AT_LEADER, true),
        (forwarded("EOF"), true),
        (forwarded("i/o deadline reached"), true),
        (WireText::PERMISSION_DENIED, true),
        (WireText::ACL_NOT_FOUND, true),
        (forwarded("Must provide key"), true),
        (token_limit::error(Rejected::RateLimitedAtLeader), false),
    ] {
        for write in [None, Some(1)] {
            let run = Run::agent();
            with_machine(&run.network, address(0, 0), |machine| machine.refusal = Some(error.clone()));
            // This write may be retried, so it can succeed or fail.
            let _ = call(&run.router, "dc1", write).await;
            let attempts = || run.network.world().machines[&address(0, 0)].attempts;
            let before = attempts();
            let next = call(&run.router, "dc1", Some(2)).await;
            assert_eq!((next.is_ok(), attempts() == before), (changes, changes), "{error}, {write:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_agent_whose_server_is_limited_soon_finds_the_servers_that_have_returned_from_an_outage() {
    for seed in 0..40 {
        proconsul_testkit::seed(seed);
        limit_the_only_server_that_is_known_to_work(Run::agent()).await;
    }
}

async fn limit_the_only_server_that_is_known_to_work(run: Run) {
    let set_all = |condition| (0..NODES.len()).for_each(|node| run.network.world().set(address(0, node), condition));
    set_all(Condition::Down);
    for _ in 0..10 {
        call(&run.router, "dc1", None).await.unwrap_err();
        sleep(SEC).await;
    }
    run.network.world().set(address(0, 0), Condition::Up);
    run.succeeds("dc1", None, SEC * 2).await.unwrap();

    with_machine(&run.network, address(0, 0), |machine| machine.refusal = Some(WireText::RATE_LIMITED));
    set_all(Condition::Up);
    // The others are back in use within 4 s. The refused call may have begun its fourth pause just before, which ends
    // within the hold time.
    let later_call = async {
        sleep(SEC * 3).await;
        run.succeeds("dc1", None, SEC).await
    };
    tokio::try_join!(run.succeeds("dc1", None, RouterOptions::default().hold), later_call).unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_agent_neither_calls_nor_dials_a_server_that_gossip_has_lost_until_it_returns() {
    let run = Run::agent();
    run.succeeds("dc1", None, SEC).await.unwrap();
    run.report(0, MemberChange::Failed);
    let attempts = || run.network.world().machines[&address(0, 0)].attempts;
    let before = attempts();
    // The list is rebalanced several times, and at the end no other server works.
    for number in 0..600 {
        run.succeeds("dc1", Some(number), SEC).await.unwrap();
        sleep(SEC).await;
    }
    (1..NODES.len()).for_each(|node| run.network.world().set(address(0, node), Condition::Down));
    call(&run.router, "dc1", Some(600)).await.unwrap_err();
    assert_eq!(attempts(), before);

    run.report(0, MemberChange::Joined);
    run.succeeds("dc1", Some(601), SEC).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn without_a_live_server_new_calls_fail_at_once_and_calls_in_flight_go_on() {
    let run = Run::agent();
    let watch = run.watch();
    let (_, stream) = run.stream().await;
    run.network.world().set(address(0, 0), Condition::Frozen);
    let lose_all = async {
        sleep(MS * 100).await;
        (0..NODES.len()).for_each(|node| run.report(node, MemberChange::Failed));
        for write in [None, Some(2)] {
            let error = timeout(MS, call(&run.router, "dc1", write)).await.expect("it fails at once").unwrap_err();
            assert!(matches!(error, RouteError::NoRoute(_)), "{error:?}");
        }
        sleep(SEC * 5).await;
        run.network.world().set(address(0, 0), Condition::Up);
    };
    tokio::join!(call(&run.router, "dc1", Some(1)), lose_all).0.unwrap();
    assert!(watch.await.unwrap() && !stream.is_finished());
}

#[tokio::test(start_paused = true)]
async fn blocking_queries_and_streams_stay_with_a_server_that_has_failed_and_move_from_one_that_has_left() {
    for (change, moves) in [(MemberChange::Failed, false), (MemberChange::Left, true)] {
        let run = Run::agent();
        let _watch = run.watch();
        let (_, stream) = run.stream().await;
        sleep(SEC * 5).await;
        run.report(0, change);
        sleep(SEC * 5).await;
        assert_eq!((run.total(|machine| machine.watches) > 1, stream.is_finished()), (moves, moves), "{change:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn blocking_queries_and_streams_do_not_move_to_servers_that_do_not_respond() {
    let run = Run::agent();
    let watch = run.watch();
    let (_, stream) = run.stream().await;
    sleep(SEC).await;
    (0..NODES.len()).for_each(|node| run.network.world().set(address(0, node), Condition::Frozen));
    timeout(SEC * 5, call(&run.router, "dc1", None)).await.expect_err("no server responds");
    for node in 0..NODES.len() {
        run.report(node, if node == 0 { MemberChange::Left } else { MemberChange::Failed });
        sleep(SEC * 2).await;
    }
    assert!(!watch.is_finished() && !stream.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_limited_calls_succeeds_once_the_servers_have_room() {
    let run = Run::agent();
    let limit = |refusal: Option<WireText>| {
        (0..NODES.len())
            .for_each(|node| with_machine(&run.network, address(0, node), |it| it.refusal = refusal.clone()))
    };
    limit(Some(WireText::RATE_LIMITED));
    let calls = join_all((0..200).map(|_| call(&run.router, "dc1", None)));
    let attempts_while_limited = async {
        sleep(SEC * 5).await;
        limit(None);
        run.total(|machine| machine.attempts)
    };
    let (results, attempts) = tokio::join!(calls, attempts_while_limited);
    assert!(results.iter().all(Result::is_ok));
    // Consul's agent makes four or five attempts of each call in that time.
    assert!((200 * 4..=200 * 7).contains(&attempts), "{attempts} attempts");
}

#[tokio::test(start_paused = true)]
async fn a_call_that_all_servers_refuse_is_sent_at_most_eight_times() {
    let run = Run::agent();
    let refuse = |node, is_on: bool| {
        with_machine(&run.network, address(0, node), |machine| {
            machine.refusal = is_on.then_some(WireText::RATE_LIMITED)
        });
    };
    (0..NODES.len()).for_each(|node| refuse(node, true));
    for _ in 0..5 {
        let error = call(&run.router, "dc1", None).await.unwrap_err();
        assert!(matches!(error, RouteError::Call { attempts: 5..=8, .. }), "{error:?}");
    }

    refuse(1, false);
    run.succeeds("dc1", Some(1), HOLD).await.unwrap();
    assert_eq!(&*run.router.view()[0].name, "b.dc1", "the agent stays with the server that accepts its calls");
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_waits_at_a_silent_server_rarely_dials_the_others_and_finds_one_that_returns() {
    let run = Run::agent();
    run.network.world().set(address(0, 0), Condition::CutOff);
    (1..NODES.len()).for_each(|node| run.network.world().set(address(0, node), Condition::Down));
    for _ in 0..40 {
        let router = run.router.clone();
        tokio::spawn(async move { call(&router, "dc1", None).await });
        sleep(MS * 500).await;
    }
    let dials = run.network.world().machines[&address(0, 1)].attempts;
    assert!(dials <= 5, "{dials} dials in 20 s");
    run.network.world().set(address(0, 1), Condition::Up);
    sleep(HOLD).await;
    run.succeeds("dc1", None, SEC).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn impatient_writes_leave_a_server_that_is_cut_off_once_its_keepalive_has_ended_what_it_forwarded() {
    let run = Run::agent_with(|directory| directory.sticky().with_leader_checks());
    run.set_leader(1, false);
    let mut seconds = 0;
    while seconds < 60 && run.succeeds("dc1", Some(seconds), SEC).await.is_err() {
        seconds += 1;
    }
    assert!((40..=48).contains(&seconds), "{seconds} s");
}

#[tokio::test(start_paused = true)]
async fn a_client_holds_a_call_that_was_not_forwarded_to_the_leader_but_none_for_another_datacenter() {
    let (unnamed, named) = (&b"\x80"[..], &b"\x81\xaaDatacenter\xa4east"[..]);
    for (body, dialled, is_held) in
        [(unnamed, address(1, 0), true), (named, address(0, 1), true), (named, address(1, 0), false)]
    {
        let run = Run::start(true);
        let error =
            WireText::error_getting_client(&format!("failed to get conn: dial tcp <nil>->{dialled}: i/o timeout"));
        for node in 0..NODES.len() {
            with_machine(&run.network, address(0, node), |it| it.refusal = Some(error.clone()));
        }
        let read = Outgoing { method: READ, body, repeatable: true, ..Outgoing::default() };
        let began = Instant::now();
        let error = run.router.send(Destination::Datacenter("dc1"), read, Default::default()).await.unwrap_err();
        assert_eq!((began.elapsed() >= HOLD, error.may_have_run()), (is_held, false), "{dialled}");
    }
}
