package member

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/fsm"
)

// The log index that a node announces is at least an hour old.
func TestAgedIndexTracker(t *testing.T) {
	var tracker trailingAppliedIndex
	start := time.Now()
	for _, step := range []struct {
		after         time.Duration
		applied, want uint64
	}{
		{0, 10, 0},
		{59 * time.Minute, 20, 0},
		{61 * time.Minute, 30, 10},
		{2 * time.Hour, 40, 10},
		{122 * time.Minute, 50, 30},
	} {
		if got := tracker.update(start.Add(step.after), step.applied); got != step.want {
			t.Errorf("after %s: %d, want %d", step.after, got, step.want)
		}
	}
}

// In a new cluster, a leader of the previous release would refuse the record, and so never learn the node's version.
func TestOwnRecordOmitsNewerFieldsWithoutMinimumRules(t *testing.T) {
	store := apptest.NewStoreWithRules(t, fsm.BaseCode)
	announcer := &Announcer{
		Roster:   commit.NodeDirectory{ID: "1", Name: "sp-1", State: store.Store},
		NodeInfo: func() NodeInfo { return NodeInfo{BaseDigest: "digest"} },
	}

	before := announcer.OwnRecord()
	store.MustApply(&fsm.Rules9{})
	after := announcer.OwnRecord()

	if before.FilesBaseDigest != "" || before.Host != "" || !before.Capabilities().Supports(fsm.MinimumCode) {
		t.Errorf("record before the rules = %+v, want the version, but neither FilesOver nor Host", before)
	}
	if after.FilesBaseDigest != "digest" || after.Host == "" {
		t.Errorf("record after the rules = %+v, want FilesOver and Host", after)
	}
}
