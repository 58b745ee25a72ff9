package sinks

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/model"
)

// drawEvents generates interleaved events for a few jobs. Some outputs are larger than the write buffer.
func drawEvents(t *rapid.T, n *fakeNode, count int) []model.Event {
	var out []model.Event
	for range count {
		job := rapid.SampledFrom([]string{"a", "b", "c/d"}).Draw(t, "job")
		num := len(n.outputs)
		e := model.Event{
			Job:     job,
			Run:     fmt.Sprintf("%s_%d", job, num),
			Machine: "m",
			Millis:  baseMillis + int64(num),
			Ref:     model.TargetRef{Run: uint64(num) + 1},
			State:   "ok",
		}
		e.Type = rapid.SampledFrom([]model.EventType{model.EventRunClaimed, model.EventMachineStarted,
			model.EventMachineResult, model.EventMachineResult, model.EventRunFinished,
			model.EventWindowSet}).Draw(t, "type")
		lines := rapid.SampledFrom([]int{0, 1, 3, 200, 300}).Draw(t, "lines")
		n.outputs[e.Ref] = strings.Repeat(fmt.Sprintf("%d: 10%%\r100%%\n", num), lines)
		out = append(out, e)
	}
	return out
}

// newSmallLogFiles returns a LogFiles with batches and buffers so small that the generated events exceed them.
func newSmallLogFiles(n *fakeNode, d fileSystem) *LogFiles {
	l := n.newLogFiles()
	l.disk = d
	l.limits = batchLimits{flushBytes: 256, maxBytes: 2048, maxSyncs: 1}
	return l
}

// runUntilIdle calls step until everything is written or the disk fails.
func runUntilIdle(l *LogFiles) error {
	for {
		l.lastBlockedRetry = time.Time{}
		more, err := l.processNewEvents(context.Background())
		if err != nil || !more {
			return err
		}
	}
}

// After a kill, a power failure or a full disk at any moment, the log files must end up the same as without the fault.
func TestLogFilesRecoverFromFaults(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		n := newFakeNode("/logs")
		healthyDisk := newMemDisk(rng.IntN)
		faultyDisk := newMemDisk(rng.IntN)
		reference, l := newSmallLogFiles(n, healthyDisk), newSmallLogFiles(n, faultyDisk)
		for range rapid.IntRange(1, 6).Draw(t, "rounds") {
			n.add(drawEvents(t, n, rapid.IntRange(1, 12).Draw(t, "events"))...)
			kind := rapid.SampledFrom([]string{"kill", "power", "room", "deny"}).Draw(t, "trouble")
			switch kind {
			case "kill", "power":
				faultyDisk.opsLeft = rapid.IntRange(1, 60).Draw(t, "operations")
			case "room":
				faultyDisk.freeBytes = rapid.IntRange(0, 4000).Draw(t, "room")
			case "deny":
				faultyDisk.denied["/logs/b.log"] = !faultyDisk.denied["/logs/b.log"]
			}
			err := runUntilIdle(l)
			if err != nil && !errors.Is(err, errCrashed) && !errors.Is(err, errDiskFull) {
				t.Fatalf("%s: err = %v, want nil or an injected fault", kind, err)
			}
			switch {
			case kind == "room":
				faultyDisk.freeBytes = -1 // the same process continues
			case errors.Is(err, errCrashed):
				faultyDisk.crash(kind == "power")
				l = newSmallLogFiles(n, faultyDisk)
			}
			faultyDisk.opsLeft = -1
			if err := runUntilIdle(reference); err != nil {
				t.Fatalf("the reference run without faults failed: %v", err)
			}
		}
		faultyDisk.crash(rapid.Bool().Draw(t, "power"))
		l = newSmallLogFiles(n, faultyDisk)
		faultyDisk.denied["/logs/b.log"] = false
		if err := runUntilIdle(l); err != nil {
			t.Fatalf("the final run failed: %v", err)
		}
		assertSameFiles(t, faultyDisk.logs(), healthyDisk.logs())
	})
}

func TestLogFilesRecoverFromCrashAtEachOperation(t *testing.T) {
	for _, powerLoss := range []bool{false, true} {
		crashPoints := 0
		for crashAt := 1; ; crashAt++ {
			rng := rand.New(rand.NewPCG(uint64(crashAt), 1))
			n := newFakeNode("/logs")
			faultyDisk, healthyDisk := newMemDisk(rng.IntN), newMemDisk(rng.IntN)
			ref := model.TargetRef{Run: 1}
			n.outputs[ref] = strings.Repeat("line\n", 500)
			result := model.Event{
				Type: model.EventMachineResult, Job: "b", Run: "b_1", Machine: "m", Ref: ref, State: "ok",
			}
			for range 3 {
				n.add(claimedEvent("a"), claimedEvent("b"), result, finishedEvent("a"))
			}
			faultyDisk.opsLeft = crashAt
			l := newSmallLogFiles(n, faultyDisk)
			err := runUntilIdle(l)
			if err == nil {
				break
			}
			crashPoints++
			faultyDisk.crash(powerLoss)
			if err := runUntilIdle(newSmallLogFiles(n, faultyDisk)); err != nil {
				t.Fatalf("recovery from a crash at operation %d failed: %v", crashAt, err)
			}
			if err := runUntilIdle(newSmallLogFiles(n, healthyDisk)); err != nil {
				t.Fatal(err)
			}
			assertSameFiles(t, faultyDisk.logs(), healthyDisk.logs())
		}
		if crashPoints < 30 {
			t.Errorf("power loss %v: only %d crash points, want at least 30", powerLoss, crashPoints)
		}
	}
}

// There are no checkpoints between batches, so recovery from a crash must not truncate what other processes wrote.
func TestRepairKeepsExternalWrites(t *testing.T) {
	n := newFakeNode("/logs")
	d := newMemDisk(func(int) int { return 0 })
	l := newSmallLogFiles(n, d)
	n.add(claimedEvent("a"))
	if err := runUntilIdle(l); err != nil {
		t.Fatal(err)
	}
	d.files["/logs/a.log"].data = append(d.files["/logs/a.log"].data, "by hand\n"...)
	d.crash(false)
	n.add(finishedEvent("a"))
	if err := runUntilIdle(newSmallLogFiles(n, d)); err != nil {
		t.Fatal(err)
	}
	assertSameFiles(t, d.logs(), map[string]string{"/logs/a.log": startLine("a") + "by hand\n" + endLine("a")})
}

// After a restart, the feed is shorter than before until the tail of the Raft log has been applied again.
func TestLogFilesWriteNoDuplicatesDuringReplay(t *testing.T) {
	n, l := setUpLogFiles(t)
	n.add(claimedEvent("a"), finishedEvent("a"))
	drain(t, l)
	if err := l.saveCursorOnShutdown(); err != nil {
		t.Fatal(err)
	}
	var tail []model.Event
	n.withLock(func() { tail, n.events = n.events[1:], n.events[:1] })
	l = n.newLogFiles()
	drain(t, l)
	n.add(tail...)
	drain(t, l)
	n.add(claimedEvent("a"))
	drain(t, l)
	assertLog(t, n, "a", startLine("a")+endLine("a")+startLine("a"))
}
