//! A memcached server that may lie, hang or close its connections.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// What the server does with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Manner {
    Honest,
    /// It changes a byte of each item.
    Lies,
    /// It announces an item of a terabyte.
    Boasts,
    Hangs,
    Closes,
}

/// The server. It ends when this is dropped.
pub(super) struct FakeMemcached {
    pub(super) address: String,
    state: Arc<State>,
    _server: JoinSet<()>,
}

struct State {
    manner: Mutex<Manner>,
    items: Mutex<HashMap<String, Vec<u8>>>,
}

impl FakeMemcached {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let state = Arc::new(State { manner: Mutex::new(Manner::Honest), items: Mutex::default() });
        let (serving, mut server) = (Arc::clone(&state), JoinSet::new());
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(answer(BufReader::new(stream), Arc::clone(&serving)));
            }
        });
        Self { address, state, _server: server }
    }

    pub(super) fn set(&self, manner: Manner) {
        *self.state.manner.lock() = manner;
    }

    pub(super) fn items(&self) -> usize {
        self.state.items.lock().len()
    }
}

async fn answer(mut stream: BufReader<TcpStream>, state: Arc<State>) -> io::Result<()> {
    loop {
        let mut line = String::new();
        if stream.read_line(&mut line).await? == 0 {
            return Ok(());
        }
        let manner = *state.manner.lock();
        match manner {
            Manner::Honest | Manner::Lies => {}
            Manner::Boasts => stream.write_all(b"VA 1000000000000\r\n").await?,
            Manner::Hangs => std::future::pending().await,
            Manner::Closes => return Ok(()),
        }
        let words: Vec<&str> = line.split_whitespace().collect();
        let reply = match words.as_slice() {
            ["mg", key, "v"] => {
                let item = state.items.lock().get(*key).cloned();
                item.map_or(b"EN\r\n".to_vec(), |mut item| {
                    item[5] ^= u8::from(manner == Manner::Lies);
                    [format!("VA {}\r\n", item.len()).as_bytes(), &item, b"\r\n"].concat()
                })
            }
            ["set", key, _, _, length] => {
                let mut item = vec![0; length.parse::<usize>().unwrap() + 2];
                stream.read_exact(&mut item).await?;
                item.truncate(item.len() - 2);
                state.items.lock().insert((*key).to_owned(), item);
                b"STORED\r\n".to_vec()
            }
            other => panic!("memcached does not know {other:?}"),
        };
        stream.write_all(&reply).await?;
        stream.flush().await?;
    }
}
