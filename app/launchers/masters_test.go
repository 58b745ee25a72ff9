package launchers

import (
	"context"
	"errors"
	"testing"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/saltclient"
)

// clusterInTerm is a Cluster that knows only its Raft term.
type clusterInTerm struct {
	Cluster
	term uint64
}

func (c clusterInTerm) Status() cluster.Status { return cluster.Status{Term: c.term} }

// publishCounter is a Master that only counts publications.
type publishCounter struct {
	Master
	count int
}

func (m *publishCounter) Publish(context.Context, *saltclient.Publication) ([]string, error) {
	m.count++
	return nil, nil
}

func TestFollowerPublishesOnlyForCurrentLeader(t *testing.T) {
	master := &publishCounter{}
	follower := &Connections{opts: Options{
		LocalMaster: master, Cluster: clusterInTerm{term: 5}, Term: func() uint64 { return 0 },
	}}
	publishInTerm := func(term uint64) error {
		remote := saltclient.RemoteMaster{RoundTrip: follower.HandleSaltRequest, Term: func() uint64 { return term }}
		_, err := remote.Publish(t.Context(), &saltclient.Publication{Function: "test.ping"})
		return err
	}

	if err := publishInTerm(4); !errors.Is(err, saltclient.ErrUnreachable) || master.count != 0 {
		t.Fatalf("former leader: %v, %d publications, want a refusal and none", err, master.count)
	}
	if err := publishInTerm(5); err != nil || master.count != 1 {
		t.Errorf("current leader: %v, %d publications, want one", err, master.count)
	}
}
