//! Clients and servers with different versions of a trait.
use proconsul_rpc::{Client, Incoming, Result, Server, Watched};
use tower::filter::FilterLayer;

use crate::{fixture::*, jobs};

/// A list of two of these can be read as one argument, or as two.
type Lists = Vec<Vec<u8>>;

macro_rules! version {
    ($name:ident($($argument:ident: $type:ty),*)) => {
        #[proconsul_rpc::service(name = "V")]
        trait $name {
            async fn show(&self, $($argument: $type),*) -> Result<String> {
                Ok(format!("{:?}", ($($argument,)*)))
            }
            #[rpc(watch)]
            async fn follow(&self, $($argument: $type),*) -> Result<Watched<String>> {
                self.show($($argument),*).await.map(Watched::new)
            }
        }
        impl $name for () {}
    };
}

version!(Zero());
version!(One(a: Option<Lists>));
version!(Two(a: Option<Lists>, b: Option<Lists>));
version!(Three(a: Option<Lists>, b: Option<Lists>, c: Option<u8>));
version!(Keyed(a: Option<std::collections::BTreeMap<i8, u8>>));
version!(Strict(a: Option<Lists>, b: Option<Lists>, c: u8));

async fn servers() -> [Client; 4] {
    [
        Client::mock(ZeroServer::new(())).await.unwrap(),
        Client::mock(OneServer::new(())).await.unwrap(),
        Client::mock(TwoServer::new(())).await.unwrap(),
        Client::mock(ThreeServer::new(())).await.unwrap(),
    ]
}

/// Returns the reply of a server with `declared` arguments to these ones.
fn shown(sent: &[&str], declared: usize) -> String {
    let arguments: Vec<_> = sent.iter().copied().chain(["None"; 3]).take(declared).collect();
    format!("({}{})", arguments.join(", "), if declared == 1 { "," } else { "" })
}

#[tokio::test(start_paused = true)]
async fn optional_arguments_at_the_end_work_between_any_two_versions() {
    let lists = |count| Some(vec![Vec::new(); count]);
    for (declared, client) in servers().await.iter().enumerate() {
        macro_rules! check {
            ($client:ident($($value:expr),*)) => {
                let expected = shown(&[$(&format!("{:?}", $value)),*], declared);
                assert_eq!($client::new(client).show($($value),*).await.unwrap(), expected);
                assert_eq!($client::new(client).follow($($value),*).changed().await.unwrap(), expected);
            };
        }
        check!(ZeroClient());
        check!(OneClient(lists(2)));
        check!(TwoClient(lists(0), lists(0)));
        check!(ThreeClient(lists(1), lists(2), Some(3)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_does_not_say_its_number_of_arguments_is_understood() {
    let none = std::collections::BTreeMap::<u8, u8>::new();
    for (declared, client) in servers().await.iter().enumerate() {
        assert_eq!(client.call::<String>("V.Show", &none).await.unwrap(), shown(&[], declared));
        let expected = shown(&["Some([[1], [2]])"], declared);
        assert_eq!(client.call::<String>("V.Show", &[[1], [2]]).await.unwrap(), expected);
        assert_eq!(client.call::<String>("V.Show", &([[1], [2]], ())).await.unwrap(), expected);
        assert_eq!(client.watch::<_, String>("V.Follow", [[1], [2]]).changed().await.unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_required_argument_is_neither_dropped_nor_made_up() {
    let [zero, _, two, _] = servers().await;
    for older in [zero, two] {
        assert_not_run(StrictClient::new(&older).show(None, None, 1).await, "only an `Option` can be added");
    }
    let newer = Client::mock(StrictServer::new(())).await.unwrap();
    assert_not_run(TwoClient::new(&newer).show(None, None).await, "the server's method takes (a, b, c)");
    assert_not_run(newer.call::<String>("V.Show", &((), ())).await, "the server's method takes (a, b, c)");
}

#[tokio::test(start_paused = true)]
async fn a_layer_sees_the_argument_that_the_handler_gets() {
    let guard = |call: Incoming| {
        if call.argument() == Some([[7]]) { Err(proconsul_rpc::Denied::new("not 7")) } else { Ok(call) }
    };
    let server =
        Server::builder().layer(FilterLayer::new(guard)).service(OneServer::new(())).in_memory().await.unwrap();
    assert_not_run(TwoClient::new(&server.client().await.unwrap()).show(Some(vec![vec![7]]), None).await, "not 7");
}

#[tokio::test(start_paused = true)]
async fn a_server_without_arguments_ignores_any_value() {
    let client = Client::mock(ZeroServer::new(())).await.unwrap();
    let keyed = Some([(1, 1), (-1, 2)].into());
    assert_eq!(KeyedClient::new(&client).show(keyed.clone()).await.unwrap(), "()");
    assert_eq!(client.watch::<_, String>("V.Follow", keyed).changed().await.unwrap(), "()");
    assert_not_run(client.call::<String>("V.Follow", &()).await, "of a watch's query");
}

#[test]
fn the_example_runs() {
    jobs::main().unwrap();
}
