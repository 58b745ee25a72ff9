package cluster

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestCanLose(t *testing.T) {
	member := func(id string, voter bool) Member { return Member{ID: id, Voter: voter} }
	three := []Member{member("a", true), member("b", true), member("c", true)}
	tests := map[string]struct {
		members []Member
		up      string
		want    int
	}{
		"one":               {three[:1], "a", 0},
		"two":               {three[:2], "ab", 0},
		"three":             {three, "abc", 1},
		"three, one down":   {three, "ab", 0},
		"three, two down":   {three, "a", -1},
		"no vote no weight": {append(three[:3:3], member("d", false)), "abcd", 1},
		"five":              {append(three[:3:3], member("d", true), member("e", true)), "abcde", 2},
	}
	for name, tt := range tests {
		alive := map[string]bool{}
		for _, id := range tt.up {
			alive[string(id)] = true
		}
		if got := FailureTolerance(tt.members, alive); got != tt.want {
			t.Errorf("%s: FailureTolerance = %d, want %d", name, got, tt.want)
		}
	}
}

func TestRemoveFollower(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		removed := tc.anyFollower(leader)
		other := tc.otherIDs(leader)[1]
		var refusedErr *RefusedError
		err := tc.nodes[leader].Remove(ctxCanceledAfter(5*time.Second), removed, false)
		if !errors.As(err, &refusedErr) || refusedErr.Hint == "" {
			t.Fatalf("Remove without force = %v, want a RefusedError with a hint", err)
		}
		err = tc.nodes[leader].Remove(ctxCanceledAfter(5*time.Second), "nobody", true)
		if !errors.As(err, &refusedErr) {
			t.Fatalf("Remove of an unknown node = %v, want a RefusedError", err)
		}
		err = tc.nodes[removed].Remove(ctxCanceledAfter(5*time.Second), leader, true)
		if !errors.Is(err, ErrNotLeader) {
			t.Fatalf("Remove on a follower = %v, want ErrNotLeader", err)
		}
		if err := tc.nodes[leader].Remove(ctxCanceledAfter(5*time.Second), removed, true); err != nil {
			t.Fatal(err)
		}
		tc.waitForVoters(leader, other)
		tc.mustPropose(leader, "without it")
		v, err := tc.nodes[removed].RequestJoin(ctxCanceledAfter(5*time.Second), other+":8890")
		if err != nil || v.Outcome != Removed {
			t.Fatalf("RequestJoin by the removed node = %+v, %v, want Removed", v, err)
		}
	})
}

func TestRemoveLeaderTransfersFirst(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		err := tc.nodes[leader].Remove(ctxCanceledAfter(5*time.Second), leader, true)
		if !errors.Is(err, ErrNotLeader) {
			t.Fatalf("Remove of the leader = %v, want ErrNotLeader", err)
		}
		next := tc.waitForLeader(leader)
		if err := tc.nodes[next].Remove(ctxCanceledAfter(5*time.Second), leader, true); err != nil {
			t.Fatal(err)
		}
		tc.waitForVoters(tc.otherIDs(leader)...)
		tc.mustPropose(next, "without the old leader")
	})
}

func TestRemoveKeepsMajority(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		dead, alive := tc.otherIDs(leader)[0], tc.otherIDs(leader)[1]
		tc.crash(dead)
		var refusedErr *RefusedError
		if err := tc.nodes[leader].Remove(ctxCanceledAfter(5*time.Second), alive, true); !errors.As(err, &refusedErr) {
			t.Fatalf("Remove of the only live follower = %v, want a RefusedError", err)
		}
		if err := tc.nodes[leader].Remove(ctxCanceledAfter(5*time.Second), leader, true); !errors.As(err, &refusedErr) {
			t.Fatalf("Remove of the leader, one of two live nodes = %v, want a RefusedError", err)
		}
		// Removing the dead node needs no force, because it does not reduce the failure tolerance.
		if err := tc.nodes[leader].Remove(ctxCanceledAfter(5*time.Second), dead, false); err != nil {
			t.Fatal(err)
		}
		if err := tc.nodes[leader].Remove(ctxCanceledAfter(5*time.Second), alive, false); err != nil {
			t.Fatal(err)
		}
		if err := tc.nodes[leader].Remove(ctxCanceledAfter(5*time.Second), leader, true); !errors.As(err, &refusedErr) {
			t.Fatalf("Remove of the last member = %v, want a RefusedError", err)
		}
		tc.mustPropose(leader, "alone")
	})
}

func TestTransferToGivenNode(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		for range 4 {
			to := tc.otherIDs(leader)[1]
			if err := tc.nodes[leader].TransferTo(ctxCanceledAfter(5*time.Second), to); err != nil {
				t.Fatal(err)
			}
			// The transfer takes no time on the fake clock, so let the previous leader notice it.
			time.Sleep(10 * time.Millisecond)
			if got := tc.waitForLeader(leader); got != to {
				t.Fatalf("leader = %s, want %s", got, to)
			}
			leader = to
		}
		dead := tc.otherIDs(leader)[0]
		tc.crash(dead)
		if err := tc.nodes[leader].TransferTo(ctxCanceledAfter(5*time.Second), dead); !errors.Is(err, ErrNoSuccessor) {
			t.Fatalf("TransferTo a dead node = %v, want ErrNoSuccessor", err)
		}
		tc.mustPropose(leader, "still leads")
	})
}

// A transfer to a reachable follower whose log lags behind must not start. It would time out, and the leader would
// fail.
func TestTransferToLaggingFollower(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		logs := map[string]*faultyLog{}
		tc, leader := startThreeNodes(t, withFaultyLogs(logs))
		defer tc.stopAll()
		lagging := tc.anyFollower(leader)
		defer blockWrites(logs[lagging])()
		tc.mustPropose(leader, "what it lacks")
		err := tc.nodes[leader].TransferTo(ctxCanceledAfter(5*time.Second), lagging)
		if !errors.Is(err, ErrNoSuccessor) {
			t.Fatalf("transfer to a lagging follower = %v, want ErrNoSuccessor", err)
		}
		tc.mustPropose(leader, "still leads")
	})
}

// A leader that can't transfer leadership stays a member and returns ErrNoSuccessor. ErrNotLeader would make the caller
// retry on a new leader that does not exist.
func TestRemoveLeaderWithoutSuccessor(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		logs := map[string]*faultyLog{}
		tc, leader := startThreeNodes(t, withFaultyLogs(logs))
		defer tc.stopAll()
		for _, id := range tc.otherIDs(leader) {
			defer blockWrites(logs[id])()
		}
		go tc.nodes[leader].Propose(ctxCanceledAfter(time.Second), Normal, []byte("what they lack"))
		synctest.Wait()
		err := tc.nodes[leader].Remove(ctxCanceledAfter(5*time.Second), leader, true)
		if !errors.Is(err, ErrNoSuccessor) {
			t.Fatalf("Remove of the leader = %v, want ErrNoSuccessor", err)
		}
	})
}

// After a follower restarts, it responds before Raft resumes replicating to it. It must not be offered leadership until
// it has caught up, because a transfer that times out makes the leader fail.
func TestTransferToRestartedFollower(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		restarted := tc.otherIDs(leader)[0]
		tc.crash(restarted)
		for i := range 30 { // let Raft's backoff grow
			tc.mustPropose(leader, fmt.Sprint("while it is dead ", i))
			time.Sleep(time.Second)
		}
		tc.start(restarted)
		rejections := 0
		for tc.nodes[leader] != nil {
			err := tc.nodes[leader].TransferTo(ctxCanceledAfter(5*time.Second), restarted)
			if err == nil {
				break
			}
			if !errors.Is(err, ErrNoSuccessor) {
				t.Fatalf("after %d rejections: error = %v, want ErrNoSuccessor", rejections, err)
			}
			rejections++
			if rejections > 1000 {
				t.Fatal("the restarted follower never caught up")
			}
		}
		if got := tc.waitForLeader(leader); got != restarted {
			t.Fatalf("leader = %s, want %s", got, restarted)
		}
		t.Logf("refused %d times, until it was up to date", rejections)
	})
}
