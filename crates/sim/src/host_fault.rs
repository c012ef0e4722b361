//! Injects and repairs faults of hosts, disks, clocks and the network.

use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time;

use crate::disk::Pace;
use crate::hosts::SharedHosts;
use crate::net::ProxyFault;
use crate::tasks;
use crate::trace::Topic;

/// One fault. `W` selects the affected host. All times are in ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HostFault<W> {
    /// A host loses power for this time.
    PowerCut(W, u64),
    /// All hosts lose power at once for this time.
    Blackout(u64),
    /// A node stops cleanly, which transfers its leadership, and starts again after this time.
    Restart(W, u64),
    /// `(host, after_ms, ms)`: a node restarts cleanly. Starting `after_ms` into its shutdown, it receives nothing for
    /// `ms`, so it may not learn that another node leads.
    DeafRestart(W, u64, u64),
    /// A host can neither send nor receive for this time.
    Isolate(W, u64),
    /// No message of this host arrives anywhere for this time.
    Mute(W, u64),
    /// No message arrives at this host for this time.
    Deafen(W, u64),
    /// This host and the host with the next number cannot reach each other for this time; both still reach the others.
    Separate(W, u64),
    /// Two sets of hosts, given as bit masks, cannot reach each other for this time.
    Split(u32, u32, u64),
    /// `(host, sync_ms_max, ms)`: for `ms`, each sync of the host takes up to `sync_ms_max`.
    SlowDisk(W, u64, u64),
    /// A host's wall clock jumps by this time.
    ClockJump(W, i64),
    /// A host's monotonic clock jumps ahead of its timers by this time, as after a suspension.
    Suspend(W, u64),
    /// For this time, the fault hits the proxy's messages from and to a host. Raft's messages still arrive.
    ProxyLink(W, ProxyFault, u64),
}

impl<W> HostFault<W> {
    /// Resolves the fault's target to a host number.
    pub(crate) fn aim(self, whom: impl FnOnce(W) -> usize) -> HostFault<usize> {
        match self {
            Self::PowerCut(at, ms) => HostFault::PowerCut(whom(at), ms),
            Self::Blackout(ms) => HostFault::Blackout(ms),
            Self::Restart(at, ms) => HostFault::Restart(whom(at), ms),
            Self::DeafRestart(at, after_ms, ms) => HostFault::DeafRestart(whom(at), after_ms, ms),
            Self::Isolate(at, ms) => HostFault::Isolate(whom(at), ms),
            Self::Mute(at, ms) => HostFault::Mute(whom(at), ms),
            Self::Deafen(at, ms) => HostFault::Deafen(whom(at), ms),
            Self::Separate(at, ms) => HostFault::Separate(whom(at), ms),
            Self::Split(one, other, ms) => HostFault::Split(one, other, ms),
            Self::SlowDisk(at, sync_ms_max, ms) => HostFault::SlowDisk(whom(at), sync_ms_max, ms),
            Self::ClockJump(at, ms) => HostFault::ClockJump(whom(at), ms),
            Self::Suspend(at, ms) => HostFault::Suspend(whom(at), ms),
            Self::ProxyLink(at, fault, ms) => HostFault::ProxyLink(whom(at), fault, ms),
        }
    }
}

/// Injects faults into the hosts of a run.
pub(crate) struct Injector {
    hosts: SharedHosts,
    pace: Pace,
    returning: Vec<JoinHandle<Result<(), String>>>,
}

impl Injector {
    /// Creates an injector. `pace` is the speed of the disks without faults.
    pub(crate) fn new(hosts: SharedHosts, pace: Pace) -> Self {
        Self { hosts, pace, returning: Vec::new() }
    }

    /// Injects a fault.
    pub(crate) fn inject(&mut self, fault: HostFault<usize>) {
        self.hosts.borrow().trace().record(Topic::Fault, 0, "fault", format!("{fault:?}").as_bytes());
        let count = self.hosts.borrow().count();
        match fault {
            HostFault::PowerCut(host, down_ms) => self.power_cut(host, down_ms),
            HostFault::Blackout(down_ms) => (0..count).for_each(|host| self.power_cut(host, down_ms)),
            HostFault::Restart(host, down_ms) => self.restart(host, down_ms),
            HostFault::DeafRestart(host, after_ms, ms) => {
                self.restart(host, 100);
                self.deafen_from(time::sleep(Duration::from_millis(after_ms)), host, ms);
            }
            HostFault::Isolate(host, ms) => self.cut(host, true, true, ms),
            HostFault::Mute(host, ms) => self.cut(host, true, false, ms),
            HostFault::Deafen(host, ms) => self.cut(host, false, true, ms),
            HostFault::Separate(one, ms) => {
                let other = (one + 1) % count;
                self.cut_links(vec![(one, other), (other, one)], ms);
            }
            HostFault::Split(one, other, ms) => {
                let of = |set: u32| (0..count).filter(move |host| set >> host & 1 == 1);
                let links = of(one).flat_map(|from| of(other).flat_map(move |to| [(from, to), (to, from)]));
                self.cut_links(links.collect(), ms);
            }
            HostFault::SlowDisk(host, sync_ms_max, ms) => self.slow_disk(host, sync_ms_max, ms),
            HostFault::ClockJump(host, ms) => self.hosts.borrow().all[host].clock.jump(ms),
            HostFault::Suspend(host, ms) => {
                self.hosts.borrow().all[host].clock.suspend(Duration::from_millis(ms));
            }
            HostFault::ProxyLink(host, fault, ms) => {
                self.hosts.borrow().net.disturb_proxy(host, fault, Duration::from_millis(ms));
            }
        }
    }

    fn cut(&self, host: usize, out: bool, back: bool, ms: u64) {
        let others = (0..self.hosts.borrow().count()).filter(|&other| other != host);
        let links = others.flat_map(|other| [(out, (host, other)), (back, (other, host))]);
        self.cut_links(links.filter(|(cut, _)| *cut).map(|(_, link)| link).collect(), ms);
    }

    /// Cuts the network in these (from, to) directions, and repairs them after `ms`.
    fn cut_links(&self, links: Vec<(usize, usize)>, ms: u64) {
        let net = self.hosts.borrow().net.clone();
        links.iter().for_each(|&(from, to)| net.cut(from, to));
        drop(tasks::spawn(async move {
            time::sleep(Duration::from_millis(ms)).await;
            links.iter().for_each(|&(from, to)| net.repair(from, to));
        }));
    }

    fn slow_disk(&self, host: usize, sync_ms_max: u64, ms: u64) {
        let (hosts, well_ms) = (Rc::clone(&self.hosts), self.pace.sync_ms_max);
        hosts.borrow().all[host].disk.set_sync_ms_max(sync_ms_max);
        drop(tasks::spawn(async move {
            time::sleep(Duration::from_millis(ms)).await;
            hosts.borrow().all[host].disk.set_sync_ms_max(well_ms);
        }));
    }

    fn power_cut(&mut self, host: usize, down_ms: u64) {
        if self.hosts.borrow().all[host].node().is_none() {
            return;
        }
        self.hosts.borrow_mut().all[host].cut_power();
        self.start_in(host, down_ms);
    }

    /// Cuts the power of a host, and replaces its disk by an empty one.
    pub(crate) fn wipe(&mut self, host: usize, down_ms: u64) {
        self.hosts.borrow_mut().all[host].cut_power();
        self.hosts.borrow_mut().all[host].wipe(self.pace);
        self.start_in(host, down_ms);
    }

    /// Cuts the power of a host, and replaces its data directory by the copy that was saved earlier.
    pub(crate) fn restore(&mut self, host: usize, down_ms: u64) {
        self.hosts.borrow_mut().all[host].cut_power();
        self.hosts.borrow_mut().all[host].restore();
        self.start_in(host, down_ms);
    }

    fn start_in(&mut self, host: usize, down_ms: u64) {
        let hosts = Rc::clone(&self.hosts);
        self.returning.push(tasks::spawn(async move {
            time::sleep(Duration::from_millis(down_ms)).await;
            hosts.borrow_mut().all[host].start()
        }));
    }

    fn restart(&mut self, host: usize, down_ms: u64) {
        let hosts = Rc::clone(&self.hosts);
        let (stopping, incarnation) = {
            let hosts = hosts.borrow();
            let Some(stopping) = hosts.all[host].stop() else { return };
            (stopping, hosts.all[host].incarnation())
        };
        self.returning.push(tasks::spawn(async move {
            stopping.await;
            // If the host's power was cut in the meantime, another task restarts it.
            let is_same =
                hosts.borrow().all[host].incarnation() == incarnation && hosts.borrow().all[host].node().is_some();
            if !is_same {
                return Ok(());
            }
            hosts.borrow_mut().all[host].turn_off();
            time::sleep(Duration::from_millis(down_ms)).await;
            hosts.borrow_mut().all[host].start()
        }));
    }

    /// Drops all messages to this host for `ms`, starting when the future `moment` completes.
    pub(crate) fn deafen_from(&self, moment: impl Future<Output = ()> + 'static, host: usize, ms: u64) {
        let (net, count) = (self.hosts.borrow().net.clone(), self.hosts.borrow().count());
        let others = move || (0..count).filter(move |&other| other != host);
        drop(tasks::spawn(async move {
            moment.await;
            others().for_each(|other| net.cut(other, host));
            time::sleep(Duration::from_millis(ms)).await;
            others().for_each(|other| net.repair(other, host));
        }));
    }

    /// Repairs the network and all disks.
    pub(crate) fn repair(&self) {
        let hosts = self.hosts.borrow();
        hosts.net.heal();
        hosts.net.lose_nothing();
        hosts.all.iter().for_each(|host| host.disk.set_sync_ms_max(self.pace.sync_ms_max));
    }

    /// Returns the hosts that are off and will be started again.
    pub(crate) fn returning(&mut self) -> RestartingHosts {
        RestartingHosts(std::mem::take(&mut self.returning))
    }
}

/// Hosts that are off and will be started again.
pub(crate) struct RestartingHosts(Vec<JoinHandle<Result<(), String>>>);

impl RestartingHosts {
    /// Waits until all of these hosts have started again.
    ///
    /// # Errors
    /// If a host did not start; the text says which one.
    pub(crate) async fn all_on(self) -> Result<(), String> {
        for returning in self.0 {
            returning.await.map_err(|why| format!("a task of the run: {why}"))??;
        }
        Ok(())
    }
}
