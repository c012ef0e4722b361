//! An I/O thread: runs connections from accept to close, and gives them the replies from its inbox.

use std::rc::{Rc, Weak};
use std::sync::Arc;

use platform::{Socket, tasks};
use proxy::transaction::recovery::recover_transactions;
use raft::Clock;
use shard::Delivery;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::admin::health::announced;
use crate::client::mailbox::Mailboxes;
use crate::client::registry::Client;
use crate::connection::{Connection, Io};
use crate::pubsub::{PubSub, Subscriptions};
use crate::replication::{second_master, step_down};
use crate::service::Service;
use crate::session::Session;
use crate::wake_queue::WakeQueue;
use crate::{peers, temporary_indexes};
use adapters::Transport;

/// How many accepted connections may wait for one I/O thread.
pub(crate) const ACCEPTED_MAX: usize = 1024;

/// An accepted connection on its way to its I/O thread. Its client is already in the registry.
pub(crate) struct Accepted {
    pub(crate) socket: Box<dyn Socket>,
    pub(crate) client: Arc<Client>,
}

/// Runs an I/O thread until the node stops and the last connection has closed.
pub(crate) async fn run(number: u16, node: Arc<Service>, mut accepted: mpsc::Receiver<Accepted>) {
    let pubsub = PubSub::new(number, Arc::clone(&node.notifier.subscriber_index), Arc::clone(node.control.broadcast()));
    let io = Rc::new(Io {
        number,
        mailboxes: Mailboxes::default(),
        group_commit: Rc::default(),
        tally: node.stats.tally(),
        node,
    });
    let committing = start_commits(&io);
    let of_channels = start_pubsub(&io, &pubsub);
    let distributing = {
        let (io, pubsub) = (Rc::clone(&io), Rc::clone(&pubsub));
        tasks::spawn(async move {
            let hand_out = |delivery: Delivery| {
                for pubsub_message in &delivery.published {
                    pubsub.publish(pubsub_message.channel(), pubsub_message.message(), pubsub_message.is_sharded);
                }
                io.mailboxes.deliver(delivery);
            };
            io.node.inboxes[usize::from(number)].distribute(hand_out).await
        })
    };
    let closing = {
        let (io, pubsub, mut version) = (Rc::clone(&io), Rc::clone(&pubsub), 0);
        tasks::spawn(async move {
            let (mut stopping, mut step_downs) = (io.node.shutdown.watch_closing(), 0);
            while !*stopping.borrow_and_update() {
                // A change of the users wakes this task, too.
                if std::mem::replace(&mut version, io.node.config.users_version()) != version {
                    let users = io.node.config.users();
                    pubsub.kill_forbidden(|client, to, name| {
                        let user = users.find(client.summary.lock().user_name());
                        user.is_some_and(|user| user.may_subscribe(to, name))
                    });
                }
                io.node.disconnect_after_step_down(&mut step_downs, &io.mailboxes);
                // CLIENT KILL also wakes this task, AFTER it has marked the client as killed.
                io.mailboxes.close_killed();
                // The sender is dropped only with the node.
                if stopping.changed().await.is_err() {
                    break;
                }
            }
            io.mailboxes.close();
        })
    };
    let saving = (number == 0).then(|| tasks::spawn(Arc::clone(&io.node).follow_save_points()));
    let stepping_down = (number == 0).then(|| tasks::spawn(step_down::watch(Arc::clone(&io.node))));
    let upkeep =
        (number == 0).then(|| tasks::spawn(upkeep(Arc::clone(&io.node), Rc::downgrade(&io), Rc::clone(&pubsub))));
    let exchanging =
        (number == 0).then(|| tasks::spawn(peers::run(Arc::clone(&io.node.control), Arc::clone(&io.node.notifier))));
    let wake_queue = Arc::new(WakeQueue::default());
    let waking = tasks::spawn(Arc::clone(&wake_queue).run());
    while let Some(accepted) = accepted.recv().await {
        open(&io, &pubsub, &wake_queue, accepted);
    }
    // The node is stopping: connections close by themselves once they are idle and have their replies. The task
    // `closing` is never aborted, so its result does not matter.
    let _ = closing.await;
    while Rc::strong_count(&io) > 2 {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    distributing.abort();
    waking.abort();
    committing.abort();
    saving.iter().chain(&upkeep).chain(&stepping_down).chain(&exchanging).for_each(JoinHandle::abort);
    of_channels.iter().for_each(JoinHandle::abort);
}

/// The periodic work of the whole node.
async fn upkeep(node: Arc<Service>, io: Weak<Io>, pubsub: Rc<PubSub>) {
    tokio::join!(
        node.backend.close_idle_connections(),
        node.proxy.request_ids.release_idle_sessions(),
        node.queries.cursors.expire_regularly(&node.clock),
        node.evict_clients_for_writes(),
        second_master::watch(&node),
        announced::watch(&node),
        recover_transactions(&node.proxy),
        temporary_indexes::expire_regularly(&node, || connect_internally(&io.upgrade()?, &pubsub))
    );
}

/// Creates a connection without a socket, on which the node runs commands of its own.
fn connect_internally(io: &Rc<Io>, pubsub: &Rc<PubSub>) -> Option<Box<Connection>> {
    let address = "internal:0".to_owned();
    let client =
        io.node.clients.admit(address.clone(), address, Transport::Plain, io.node.clock.wall_ms(), usize::MAX)?;
    let (route, mailbox) = io.mailboxes.register(io.number, Arc::clone(&client));
    let subscriptions = Subscriptions::new(pubsub, &mailbox);
    let mut session = Session::new(Arc::clone(&io.node), Arc::clone(&client), Arc::clone(&io.tally), subscriptions);
    session.login.become_named(&io.node, &client, acl::User::INTERNAL_NAME);
    Some(Box::new(Connection::new(Rc::clone(io), (route, mailbox), session)))
}

fn start_commits(io: &Io) -> JoinHandle<()> {
    let group_commit = Rc::clone(&io.group_commit);
    let node = Arc::clone(&io.node);
    let number = io.number;
    tasks::spawn(async move { group_commit.run(&node, number).await })
}

/// Starts the task that opens an accepted connection and serves it.
fn open(io: &Rc<Io>, pubsub: &Rc<PubSub>, wake_queue: &Arc<WakeQueue>, Accepted { socket, client }: Accepted) {
    let (route, mailbox) = io.mailboxes.register(io.number, Arc::clone(&client));
    let subscriptions = Subscriptions::new(pubsub, &mailbox);
    let mut session = Session::new(Arc::clone(&io.node), client, Arc::clone(&io.tally), subscriptions);
    session.is_admin = socket.is_admin();
    let wake_queue = (route.is_backend || session.proxy.is_proxy_client()).then(|| Arc::clone(wake_queue));
    let admin_token = session.is_admin.then(|| Rc::clone(&io.group_commit.admin_token));
    let connection = Box::new(Connection::new(Rc::clone(io), (route, Rc::clone(&mailbox)), session));
    drop(tasks::spawn(async move {
        match mailbox.unless_closed(socket.open()).await {
            // Serve the connection in a new task. That task is smaller than one that also holds the state for opening
            // the connection.
            Some(Ok(stream)) => {
                let serving = connection.certified(&stream).serve(stream);
                match wake_queue {
                    Some(wake_queue) => drop(tasks::spawn(wake_queue.batching(Box::pin(serving)))),
                    None if admin_token.is_some() => Box::pin(serving).await,
                    None => drop(tasks::spawn(serving)),
                }
            }
            // Dropping the connection removes it from the registry.
            Some(Err(why)) => {
                tracing::debug!(%why, "an accepted connection could not be opened");
                connection.audit_failed_connect(&why);
            }
            None => (),
        }
    }));
}

/// Starts two tasks: one delivers messages to subscribers, and the other ends the subscriptions to sharded channels
/// whose slots leave the node.
fn start_pubsub(io: &Rc<Io>, pubsub: &Rc<PubSub>) -> [JoinHandle<()>; 2] {
    // Hold `io` weakly: the thread exits only once its two own tasks hold the last strong references.
    let (node, service, io) = (&io.node, Arc::clone(&io.node), Rc::downgrade(io));
    let wake = move |route| io.upgrade().iter().for_each(|io| io.mailboxes.wake(route));
    let bytes_max = move || match service.config.current().client_output_buffer_limit.pubsub.hard_bytes {
        0 => usize::MAX,
        bytes => usize::try_from(bytes).unwrap_or(usize::MAX),
    };
    [
        tasks::spawn(Rc::clone(pubsub).distribute(Arc::clone(&node.stats.memory), bytes_max, wake)),
        tasks::spawn(follow_slots(Arc::clone(node), Rc::clone(pubsub))),
    ]
}

async fn follow_slots(node: Arc<Service>, pubsub: Rc<PubSub>) {
    let Some(cluster) = node.control.cluster() else { return };
    loop {
        pubsub.until_sharded().await;
        let mut route_changes = cluster.watch_routes();
        while pubsub.has_sharded() {
            let routing_snapshot = node.routing_table.routing_snapshot();
            pubsub.follow_slots(|slot| routing_snapshot.shows(slot));
            // The sender is dropped only with the node.
            if route_changes.changed().await.is_err() {
                return;
            }
        }
    }
}
