package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// slowLinkBytes is what 1 % loss leaves of a link with a round trip of 100 ms, per second and connection.
const slowLinkBytes = 1_500_000 / 8

func (tc *testCluster) setLinks(roundTrip time.Duration, bytesPerSecond int) {
	for _, from := range tc.ids {
		for _, to := range tc.otherIDs(from) {
			tc.net.SetDelay(from, to, roundTrip/2)
		}
	}
	tc.net.SetBandwidth(bytesPerSecond)
}

// proposeMegabytes commits about that much data, in large entries.
func (tc *testCluster) proposeMegabytes(leader string, megabytes int) {
	for range 5 * megabytes {
		tc.mustPropose(leader, strings.Repeat("x", 200_000))
	}
}

func (tc *testCluster) waitUntil(limit time.Duration, what string, condition func() bool) {
	tc.t.Helper()
	for deadline := time.Now().Add(limit); !condition(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			tc.t.Fatalf("not within %v: %s", limit, what)
		}
	}
}

// startWithBacklog returns a cluster in which one stopped follower lacks 6 MB. With compact, it needs a snapshot.
func startWithBacklog(t *testing.T, compact bool) (tc *testCluster, leader, behind, other string) {
	tc, leader = startThreeNodes(t, func(_ string, cfg *Config) {
		if compact {
			cfg.Timings.TrailingLogs = 1
			cfg.Timings.SnapshotBytes = 1 << 20
		}
	})
	behind, other = tc.otherIDs(leader)[0], tc.otherIDs(leader)[1]
	tc.stop(behind)
	tc.proposeMegabytes(leader, 6)
	if compact {
		tc.waitUntil(time.Minute, "snapshots", func() bool {
			return tc.nodes[leader].memory.hasSnapshot() && tc.nodes[other].memory.hasSnapshot()
		})
	}
	tc.setLinks(100*time.Millisecond, slowLinkBytes)
	return tc, leader, behind, other
}

// The third node is down, so the leader can commit nothing until the follower has caught up.
func TestFollowerCatchesUpOverSlowLink(t *testing.T) {
	for name, compact := range map[string]bool{"entries": false, "snapshot": true} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				tc, leader, behind, other := startWithBacklog(t, compact)
				defer tc.stopAll()
				tc.start(behind)
				time.Sleep(2 * time.Second)
				tc.crash(other)

				const plainCopy = 6_000_000 / slowLinkBytes * time.Second
				_, err := tc.nodes[leader].Propose(ctxCanceledAfter(plainCopy*3/2), High, []byte("after"))

				if err != nil || tc.nodes[leader].fatalError() != nil {
					t.Fatalf("propose: %v; the leader's failure is %v", err, tc.nodes[leader].fatalError())
				}
			})
		})
	}
}

func TestElectionAfterLeaderIsLostDuringSnapshot(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader, behind, other := startWithBacklog(t, true)
		defer tc.stopAll()
		tc.start(behind)
		time.Sleep(5 * time.Second)

		tc.net.Pause(leader)
		defer tc.net.Resume(leader)

		tc.waitUntil(10*time.Second, "an election", func() bool { return tc.nodes[other].raft.State() == raft.Leader })
	})
}

func TestRetransmissionsEndNoTerm(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		tc.setLinks(100*time.Millisecond, 0)
		time.Sleep(5 * time.Second)
		tc.crash(tc.anyFollower(leader))
		term := tc.nodes[leader].raft.CurrentTerm()

		tc.net.SetRetransmissions(0.01, 300*time.Millisecond)
		time.Sleep(4 * time.Minute)

		if got := tc.nodes[leader].raft.CurrentTerm(); got != term {
			t.Errorf("the term has gone from %d to %d", term, got)
		}
	})
}

func TestSlowTransferEndsNoNode(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, _ := startThreeNodes(t, nil)
		defer tc.stopAll()
		tc.setLinks(250*time.Millisecond, 0)
		time.Sleep(10 * time.Second)

		transfers := 0
		for range 8 {
			leader := tc.waitForLeader()
			err := tc.nodes[leader].TransferLeadership(t.Context())
			if err == nil {
				transfers++
			} else if !errors.Is(err, ErrNoSuccessor) {
				t.Fatalf("transfer: %v", err)
			}
			time.Sleep(10 * time.Second)
			if err := tc.nodes[leader].fatalError(); err != nil {
				t.Fatalf("%s has failed: %v", leader, err)
			}
		}
		if transfers == 0 {
			t.Error("no transfer has succeeded")
		}
	})
}

func TestLinkStatsShowFollowerThatIsBehind(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader, behind, other := startWithBacklog(t, false)
		defer tc.stopAll()
		isBehind := func(id string) bool { return tc.nodes[id].LinkStats().Behind }

		tc.start(behind)
		time.Sleep(20 * time.Second)
		if !isBehind(behind) || isBehind(other) || isBehind(leader) {
			t.Errorf("behind: %t, %t and %t, want only the first", isBehind(behind), isBehind(other), isBehind(leader))
		}

		tc.waitUntil(30*time.Second, "it has caught up", func() bool { return !isBehind(behind) })
	})
}

func TestFollowerThatCannotDialLeaderLosesContact(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		follower := tc.anyFollower(leader)

		tc.net.RefuseDials(follower, leader)
		tc.net.Reset(follower, leader)
		time.Sleep(15 * time.Second)

		age, _ := tc.nodes[follower].LeaderContact()
		stats := tc.nodes[follower].LinkStats()
		if age < maxStaleness || !slices.Equal(stats.UnreachedVoters, []string{leader}) {
			t.Errorf("the last contact is %v ago, and %q are unreached; want the leader %s",
				age, stats.UnreachedVoters, leader)
		}
	})
}

// An election needs new connections, which a stateful firewall can refuse while the old ones still work.
func TestVoterThatRefusesNewConnectionsIsUnreached(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		from, to := tc.otherIDs(leader)[0], tc.otherIDs(leader)[1]
		isUnreached := func() bool { return slices.Equal(tc.nodes[from].LinkStats().UnreachedVoters, []string{to}) }
		time.Sleep(time.Minute)
		if unreached := tc.nodes[from].LinkStats().UnreachedVoters; len(unreached) > 0 {
			t.Fatalf("%q are unreached before the fault", unreached)
		}

		tc.net.RefuseDials(from, to)
		tc.waitUntil(25*time.Second, "the fault is reported", isUnreached)

		tc.net.HealAll()
		tc.waitUntil(5*time.Second, "the repair is reported", func() bool { return !isUnreached() })
	})
}

func TestRoundTripIgnoresPauseOfOtherNode(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		const roundTrip = 100 * time.Millisecond
		tc.setLinks(roundTrip, 0)
		watcher, paused := tc.otherIDs(leader)[0], tc.otherIDs(leader)[1]
		time.Sleep(20 * time.Second)

		tc.net.Pause(paused)
		time.Sleep(4 * time.Second)
		tc.net.Resume(paused)

		for range 100 {
			time.Sleep(roundTrip)
			if got := tc.nodes[watcher].LinkStats().RoundTrips[paused]; got != roundTrip {
				t.Fatalf("the round trip is %s, want %s", got, roundTrip)
			}
		}
	})
}

// slowStableStore takes a while for each write of a term or a vote.
type slowStableStore struct {
	raft.StableStore
	writeTime *atomic.Int64 // in nanoseconds
}

func (s slowStableStore) Set(key, value []byte) error {
	time.Sleep(time.Duration(s.writeTime.Load()))
	return s.StableStore.Set(key, value)
}

// A vote takes three writes, which can last longer than the default election timeout. Here the disks become slow just
// as the leader fails, so nobody has measured them.
func TestElectionWaitsForSlowDisks(t *testing.T) {
	for name, test := range map[string]struct {
		writeTime time.Duration
		slowNodes int
		limit     time.Duration
	}{
		"one is sluggish":   {280 * time.Millisecond, 1, 30 * time.Second},
		"both are sluggish": {280 * time.Millisecond, 2, time.Minute},
		"one is slow":       {1800 * time.Millisecond, 1, 2 * time.Minute},
		"both are slow":     {1800 * time.Millisecond, 2, 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				writeTimes := map[string]*atomic.Int64{}
				tc, leader := startThreeNodes(t, func(id string, cfg *Config) {
					writeTime := new(atomic.Int64)
					writeTimes[id] = writeTime
					cfg.WrapStableStore = func(s raft.StableStore) raft.StableStore {
						return slowStableStore{s, writeTime}
					}
				})
				defer tc.stopAll()
				tc.setLinks(100*time.Millisecond, 0)
				time.Sleep(10 * time.Second)
				others := tc.otherIDs(leader)
				for _, id := range others[:test.slowNodes] {
					writeTimes[id].Store(int64(test.writeTime))
				}

				tc.crash(leader)

				leads := func(id string) bool { return tc.nodes[id].leading.Load() != nil }
				tc.waitUntil(test.limit, "a new leader", func() bool { return slices.ContainsFunc(others, leads) })
			})
		})
	}
}

func TestBulkTransferLeavesRoomForUrgentCommands(t *testing.T) {
	const partBytes, senders, partsPerSender = 96 << 10, 8, 10
	for _, bytesPerSecond := range []int{slowLinkBytes, 400_000, 1_250_000} {
		t.Run(fmt.Sprintf("%d bytes a second", bytesPerSecond), func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				tc, leader := startThreeNodes(t, nil)
				defer tc.stopAll()
				tc.setLinks(100*time.Millisecond, bytesPerSecond)
				timeCommit := func(prio Priority, size int) time.Duration {
					start := time.Now()
					if _, err := tc.nodes[leader].Propose(t.Context(), prio, make([]byte, size)); err != nil {
						t.Error(err)
					}
					return time.Since(start)
				}
				idle, start := timeCommit(High, 100), time.Now()

				var finished atomic.Int32
				for range senders {
					go func() {
						for range partsPerSender {
							timeCommit(Low, partBytes)
						}
						finished.Add(1)
					}()
				}
				var delays []time.Duration
				tc.waitUntil(5*time.Minute, "the end of the transfer", func() bool {
					delays = append(delays, timeCommit(High, 100)-idle)
					return finished.Load() == senders
				})

				// At worst, a command waits for one part, and shares its entry with the next.
				slices.Sort(delays)
				if delays[len(delays)/2] > time.Second || slices.Max(delays) > 1500*time.Millisecond {
					t.Errorf("urgent commands were delayed by %v", delays)
				}
				plainCopy := senders * partsPerSender * partBytes * time.Second / time.Duration(bytesPerSecond)
				if took := time.Since(start); took > 2*plainCopy {
					t.Errorf("the transfer took %s, and a plain copy takes %s", took, plainCopy)
				}
			})
		})
	}
}
