package sim

import (
	"context"
	"time"
)

// injectEvent carries out a planned event. An event that has a duration continues in its own goroutine.
func (w *world) injectEvent(ev event) {
	n := w.nodes[ev.choice1%uint64(len(w.nodes))]
	other := w.nodes[(ev.choice1+1+ev.choice2%uint64(max(1, len(w.nodes)-1)))%uint64(len(w.nodes))]
	m := w.machines[ev.choice1%uint64(len(w.machines))]
	leader := w.lastLeader.Load()
	if leader == nil {
		leader = n
	}
	w.faultPeriods.addAroundNow(5 * time.Second)
	switch ev.kind {
	case "isolate-leader":
		w.isolateNode(ev, leader)
	case "isolate-node":
		w.isolateNode(ev, n)
	case "cut-one-way":
		w.injectTimedFault(ev, n.name+" to "+other.name, func() { w.net.Cut(n.name, other.name) },
			func() { w.net.Heal(n.name, other.name) })
	case "pause-leader":
		w.pauseNode(ev, leader)
	case "pause-node", "pause-long":
		w.pauseNode(ev, n)
	case "kill-leader", "power-leader":
		w.killNode(ev, leader)
	case "kill-node", "power-node":
		w.killNode(ev, n)
	case "power-all":
		for _, n := range w.nodes {
			w.killNode(ev, n)
		}
	case "stop-node":
		w.injectTimedFault(ev, n.name, n.stop, n.start)
	case "transfer":
		w.transferLeadership(ev, leader)
	case "disk-log":
		w.history.recordFault(ev.kind, "%s", leader.name)
		leader.diskFailing.Store(true)
		leader.logDiskFailing.Store(true)
	case "disk-segments":
		w.history.recordFault(ev.kind, "%s", n.name)
		n.diskFailing.Store(true)
		n.disk.FailWrites(errDiskIO, int(ev.choice2%3))
	case "reset":
		w.resetConnections(ev, n, other, m)
	case "loss":
		w.hadNetworkLoss.Store(true)
		w.injectTimedFault(ev, "", func() { w.net.SetLoss(0.01) }, func() { w.net.SetLoss(0) })
	case "clock-jump":
		w.jumpClock(ev, n)
	case "config":
		w.files.editAndWrite(ev)
	case "config-lag":
		w.files.writeOldVersion(ev, n)
	default:
		if !w.salt.injectEvent(ev, m) {
			w.injectMachineOrOperatorEvent(ev, m)
		}
	}
}

// injectMachineOrOperatorEvent carries out a fault on machine m, or an operator action.
func (w *world) injectMachineOrOperatorEvent(ev event, m *machine) {
	switch ev.kind {
	case "wrapper-kill":
		if alive := m.runningWrappers(); len(alive) > 0 {
			p := alive[ev.choice2%uint64(len(alive))]
			w.history.recordFault(ev.kind, "wrapper %d on %s", p.id, m.name)
			w.markOrphans(p)
			p.kill()
		}
	case "machine-pause", "machine-pause-long":
		w.injectTimedFault(ev, m.name, func() { m.gate.close(); w.net.Pause(m.name) },
			func() { w.net.Resume(m.name); m.gate.open() })
	case "machine-cut":
		w.injectTimedFault(ev, m.name, func() { w.forEachNodePath(m, w.net.CutBoth) }, func() {
			w.forEachNodePath(m, func(a, b string) { w.net.Heal(a, b); w.net.Heal(b, a) })
		})
	case "machine-reboot":
		w.history.recordFault(ev.kind, "%s for %s", m.name, ev.duration)
		w.wg.Go(func() { m.reboot(ev.duration) })
	default:
		w.wg.Go(func() { w.operator.perform(ev) })
	}
}

// injectTimedFault calls begin in a new goroutine, and calls end after the event's duration or when faults stop,
// whichever is first.
func (w *world) injectTimedFault(ev event, subject string, begin, end func()) {
	w.history.recordFault(ev.kind, "%s for %s", subject, ev.duration)
	endPeriod := w.faultPeriods.begin()
	w.wg.Go(func() {
		begin()
		w.sleepUnlessFaultsStop(ev.duration)
		end()
		endPeriod()
		w.history.logf("%s of %s is over", ev.kind, subject)
	})
}

func (w *world) sleepUnlessFaultsStop(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end) && !w.faultsStopped.Load() && w.ctx.Err() == nil; {
		w.sleep(min(time.Until(end), 500*time.Millisecond))
	}
}

// isolateNode partitions n from the other nodes. Half of the time, it also partitions n from the machines.
func (w *world) isolateNode(ev event, n *node) {
	forEachPeer := func(do func(a, b string)) {
		for _, other := range w.nodes {
			if other != n {
				do(n.name, other.name)
			}
		}
		for _, m := range w.machines {
			if ev.choice2%2 == 0 {
				do(n.name, m.name)
			}
		}
	}
	w.injectTimedFault(ev, n.name, func() { forEachPeer(w.net.CutBoth) }, func() {
		forEachPeer(func(a, b string) { w.net.Heal(a, b); w.net.Heal(b, a) })
	})
}

// forEachNodePath calls do with the host names of m and of each node.
func (w *world) forEachNodePath(m *machine, do func(a, b string)) {
	for _, n := range w.nodes {
		do(m.name, n.name)
	}
}

// pauseNode simulates SIGSTOP, followed by SIGCONT after the event's duration.
func (w *world) pauseNode(ev event, n *node) {
	w.injectTimedFault(ev, n.name, func() {
		n.lastDisrupted.Store(time.Now().Add(ev.duration).UnixNano())
		n.gate.close()
		w.net.Pause(n.name)
	}, func() {
		n.lastDisrupted.Store(time.Now().UnixNano())
		w.net.Resume(n.name)
		n.gate.open()
		// The node now reads the files that were written during the pause.
		w.files.recordChange(n)
	})
}

func (w *world) killNode(ev event, n *node) {
	keepPower := ev.kind == "kill-leader" || ev.kind == "kill-node"
	w.injectTimedFault(ev, n.name, func() { n.kill(keepPower) }, n.start)
}

func (w *world) transferLeadership(ev event, leader *node) {
	proc := leader.proc.Load()
	if proc == nil || proc.raft == nil {
		return
	}
	w.history.recordFault(ev.kind, "from %s", leader.name)
	// A failed transfer makes the node exit.
	leader.lastDisrupted.Store(time.Now().UnixNano())
	w.wg.Go(func() {
		// Keep the node from shutting down, because Raft never answers a pending transfer once it is closed.
		leader.lifecycleLock <- struct{}{}
		defer func() { <-leader.lifecycleLock }()
		if leader.proc.Load() != proc {
			return
		}
		ctx, cancel := context.WithTimeout(w.ctx, 5*time.Second)
		defer cancel()
		if err := proc.raft.TransferLeadership(ctx); err != nil {
			w.history.logf("transfer from %s: %v", leader.name, err)
		}
	})
}

func (w *world) resetConnections(ev event, n, other *node, m *machine) {
	if ev.choice2%2 == 0 {
		w.history.recordFault(ev.kind, "%s and %s", n.name, m.name)
		w.net.Reset(n.name, m.name)
		return
	}
	w.history.recordFault(ev.kind, "%s and %s", n.name, other.name)
	w.net.Reset(n.name, other.name)
}

// jumpClock moves n's wall clock by up to a minute in either direction, and moves it back when the event ends.
func (w *world) jumpClock(ev event, n *node) {
	delta := time.Duration(ev.choice2%60_000) * time.Millisecond
	if ev.choice2/60_000%2 == 0 {
		delta = -delta
	}
	w.injectTimedFault(ev, n.name+" by "+delta.String(), func() { w.clocks.shift(n, delta) },
		func() { w.clocks.shift(n, -delta) })
}

// markOrphans marks the commands of wrapper p as orphaned. It is called just before p is killed.
func (w *world) markOrphans(p *wrapperProcess) {
	w.executions.mu.Lock()
	defer w.executions.mu.Unlock()
	for _, e := range w.executions.execs {
		if e.wrapperID == p.id {
			e.orphaned = true
		}
	}
	for _, e := range w.executions.steps {
		if e.wrapperID == p.id && !p.exited.Load() {
			e.orphaned = true
		}
	}
}
