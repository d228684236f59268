//! Clients and servers with different versions of a trait, or of this crate.
use std::collections::VecDeque;

use bytes::Bytes;
use proconsul_netrpc::read_request_header;
use proconsul_rpc::{CallError, Client, Incoming, Result, Server, TypedError, Watched};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};
use tower::filter::FilterLayer;

use crate::{
    fixture::*,
    jobs::{self, JobsClient, JobsServer, Queue},
};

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

/// Returns the requests and responses of one section of `jobs-0.1.3.txt`.
fn recorded(section: &str) -> VecDeque<[Bytes; 2]> {
    let bytes =
        |hex: &str| (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
    let lines =
        include_str!("jobs-0.1.3.txt").lines().filter_map(|line| line.strip_prefix(section)?.trim().split_once(' '));
    let calls: VecDeque<_> = lines.map(|(request, response)| [request, response].map(bytes)).collect();
    assert!(!calls.is_empty());
    calls
}

#[tokio::test]
async fn a_client_of_0_1_3_gets_the_responses_that_it_has_accepted() {
    let server = Server::builder().service(JobsServer::new(Queue::default())).bind(ANY_PORT).await.unwrap();
    let mut socket = TcpStream::connect(server.address()).await.unwrap();
    socket.write_all(&[0]).await.unwrap();
    for [request, expected] in recorded("client") {
        socket.write_all(&request).await.unwrap();
        let mut response = vec![0; expected.len()];
        tokio::time::timeout(MINUTE, socket.read_exact(&mut response)).await.unwrap().unwrap();
        assert_eq!(Bytes::from(response), expected);
    }
}

#[proconsul_rpc::service(name = "Jobs")]
trait RepeatableJobs {
    #[rpc(repeatable)]
    async fn submit(&self, _name: String, _owner: Option<String>) -> Result<u64> {
        Ok(0)
    }
}

#[tokio::test]
async fn a_server_of_0_1_3_is_called_without_the_argument_that_it_lacks_only_if_the_method_is_repeatable() {
    let listener = TcpListener::bind(ANY_PORT).await.unwrap();
    let client = Client::connect(listener.local_addr().unwrap()).await.unwrap();
    let jobs = RepeatableJobsClient::new(&client);
    let replay = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        assert_eq!(socket.read_u8().await.unwrap(), 4);
        let (_control, mut streams, driver) =
            proconsul_yamux::Connection::new(socket, proconsul_yamux::Side::Server, proconsul_yamux::Config::default());
        tokio::spawn(driver);
        let mut stream = None;
        for [expected, response] in recorded("server").into_iter().cycle().take(5) {
            let (header, length) = read_request_header(&expected).unwrap().unwrap();
            if header.seq.0 == 1 {
                stream = streams.accept().await;
            }
            let stream = stream.as_mut().unwrap();
            let mut request = Vec::new();
            while !request.ends_with(&expected[length..]) {
                request.push(stream.read_u8().await.unwrap());
            }
            assert_eq!(read_request_header(&request).unwrap().unwrap().1, request.len() - (expected.len() - length));
            stream.write_all(&response).await.unwrap();
        }
    };
    let calls = async {
        assert_eq!(jobs.submit("backup".into(), None).await.unwrap(), 1);
        let again = jobs.submit("backup".into(), Some("ann".into())).await;
        assert!(matches!(again, Err(CallError::Failed(text)) if text == "backup is queued already"));
        let write = JobsClient::new(&client).submit("backup".into(), None).await;
        assert!(
            matches!(write, Err(TypedError::Call(CallError::MayHaveRun(why))) if why.to_string().contains("cannot be decoded"))
        );
    };
    tokio::join!(replay, calls);
}
