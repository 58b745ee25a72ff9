package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/units"
)

const (
	// ClockLead is how far a node's clock may be off before the node does not lead.
	ClockLead = 5 * time.Second
	// DiskFail is how much of the data directory's file system must be free, in percent.
	DiskFail = 3
	diskWarn = 10
	lagWarn  = 1000 // entries
)

// Host is what a node says of what may be wrong with it. Fields are keyed by number: later ones may be added.
type Host struct {
	DiskFree uint64   `cbor:"1,keyasint"` // bytes, of the data directory's file system
	DiskAll  uint64   `cbor:"2,keyasint"`
	Missing  int      `cbor:"3,keyasint,omitempty"` // segments
	Errors   int      `cbor:"4,keyasint,omitempty"` // in its configuration files
	Faults   []string `cbor:"5,keyasint,omitempty"`
	Wrappers int      `cbor:"6,keyasint,omitempty"` // connections of wrappers
	Leads    *Leading `cbor:"7,keyasint,omitempty"` // set by who leads
	Damaged  string   `cbor:"8,keyasint,omitempty"` // segments that can't be read back and of which nobody has a copy
	Zones    string   `cbor:"9,keyasint,omitempty"` // version of the time zones that it reckons by; empty = those of its host, as older programs do

	Trip      int64 `cbor:"10,keyasint,omitempty"` // ms, the longest round trip to another node as far as this one has led
	Slow      int   `cbor:"11,keyasint,omitempty"` // its raft_multiplier
	Elections int   `cbor:"12,keyasint,omitempty"` // leaders of the last ten minutes

	OutputRoom uint64 `cbor:"13,keyasint,omitempty"` // bytes of output that its disk has room for; 0 = nobody knows

	Certificate string `cbor:"14,keyasint,omitempty"` // what is wrong with that of the API's port
	NoTLS       bool   `cbor:"15,keyasint,omitempty"` // and clients refuse it already
}

// Leading is what only the leader knows.
type Leading struct {
	Millis  int64  `cbor:"1,keyasint"`           // since when
	Next    int64  `cbor:"2,keyasint,omitempty"` // next tick; 0 = none
	NextJob string `cbor:"3,keyasint,omitempty"`
	Claims  int    `cbor:"4,keyasint,omitempty"` // that Lag is of
	Lag     int64  `cbor:"5,keyasint,omitempty"` // ms, at the 99th percentile
}

// CheckCluster makes checks of what the members say, the worst first. Others are the clusters beside this one that have its key: their
// ids by the address of a node.
func CheckCluster(cl *api.Cluster, reports map[string]Host, others map[string]string) api.Health {
	var f Findings
	if cl.Forming != "" {
		f.Add(api.LevelFail, "member", "", "", "this node is not a working member: %s", cl.Forming)
	}
	for _, fault := range cl.Faults {
		f.Add(api.LevelFail, "cluster", "", "", "%s", fault)
	}
	for _, addr := range slices.Sorted(maps.Keys(others)) {
		f.Add(api.LevelFail, "cluster", "", "stop the nodes of the cluster that you don't want, empty their data directories, and start them with --join",
			"the node at %s belongs to cluster %s, with the same key: both clusters start the jobs", addr, others[addr])
	}
	if cl.Forming == "" || cl.Leader != "" { // else the cluster may have a leader whom this node can't know
		f.quorum(cl)
	}
	f.links(reports)
	var leader *api.ClusterMember
	for i := range cl.Members {
		if cl.Members[i].Leader {
			leader = &cl.Members[i]
		}
	}
	zones := ""
	if leader != nil {
		zones = reports[leader.ID].Zones
	}
	if zones != "" {
		f.Add(api.LevelOK, "zones", "", "", "schedules use the time zone data of %s", zones)
	}
	for i := range cl.Members {
		before := len(f)
		m := &cl.Members[i]
		f.member(m, leader)
		r, ok := reports[m.ID]
		if ok {
			f.host(m.Name, &r)
			f.zones(m.Name, r.Zones, zones)
		}
		if r.Errors == 0 && cl.ConfigSource != api.SourcePushed { // else they can't be active, and that is said, or they are to wait
			f.files(m, cl.ConfigDigest)
		}
		switch {
		case len(f) > before:
		case leader == nil:
			f.Add(api.LevelOK, "member", m.Name, "", "answers")
		default:
			f.Add(api.LevelOK, "member", m.Name, "", "answers, is caught up, and agrees with the leader")
		}
	}
	if cl.ConfigSource == api.SourcePushed {
		f.waitingFiles(cl)
	}
	return f.Health()
}

func (f *Findings) quorum(cl *api.Cluster) {
	if cl.Leader == "" {
		f.Add(api.LevelFail, "leader", "", "runs in progress continue; start the nodes that are down, or see \"Lost majority\" in: spctl help recovery", "no leader is known")
		return
	}
	f.Add(api.LevelOK, "leader", "", "", "%s leads, term %d", cl.Leader, cl.Term)
	if cl.Voters > 1 && cl.CanLose == 0 {
		f.Add(api.LevelWarn, "quorum", "", "bring the missing nodes back, or add one", "the cluster can't lose any of its %d voters", cl.Voters)
	} else {
		f.Add(api.LevelOK, "quorum", "", "", "%d of %d voters may fail", cl.CanLose, cl.Voters)
	}
}

// member judges what a member says against what the leader says.
func (f *Findings) member(m, leader *api.ClusterMember) {
	if m.Problem != "" {
		f.Add(api.LevelFail, "member", m.Name, "copy the key file of another node there, and restart it", "answers, but %s", m.Problem)
		return
	}
	if m.State == "unreachable" {
		hint := "is it running?"
		if leader != nil { // only a majority can remove a member
			hint += " if it is gone for good: spctl cluster remove " + m.Name
		}
		f.Add(api.LevelFail, "member", m.Name, hint, "does not answer")
		return
	}
	if !m.Voter {
		f.Add(api.LevelWarn, "member", m.Name, "it gets its vote once it has caught up", "does not vote yet")
	}
	if m.Lag != nil && *m.Lag > lagWarn {
		f.Add(api.LevelWarn, "lag", m.Name, "its disk or network may be slow", "%d entries behind the leader", *m.Lag)
	}
	if m.ClockMillis != nil {
		f.Clock(m.Name, time.Duration(*m.ClockMillis)*time.Millisecond)
	}
	if leader == nil || m.Leader {
		return
	}
	if m.Version != "" && leader.Version != "" && m.Version != leader.Version {
		f.Add(api.LevelWarn, "version", m.Name, "finish the upgrade", "runs %s, the leader %s", m.Version, leader.Version)
	}
}

// files judges a node's files by the active ones. The leader's may be older: then those who have the right ones differ from it.
func (f *Findings) files(m *api.ClusterMember, inForce string) {
	if m.State == "unreachable" || m.ConfigDigest == "" || inForce == "" || m.ConfigDigest == inForce {
		return
	}
	hint := "copy the newest files to all nodes"
	if m.Leader {
		hint += "; if these are the newest: spctl config reload --force"
	}
	f.Add(api.LevelWarn, "files", m.Name, hint, "its configuration files differ from the active configuration")
}

// waitingFiles says that the nodes' files don't count after a push, and which of them are others.
func (f *Findings) waitingFiles(cl *api.Cluster) {
	var others []string
	for i := range cl.Members {
		if m := &cl.Members[i]; m.ConfigDigest != "" && m.ConfigDigest != cl.ConfigDigest {
			others = append(others, m.Name)
		}
	}
	text := "the active configuration was pushed, so the nodes' own files are ignored"
	if len(others) > 0 {
		text += "; the files differ from it on " + strings.Join(others, ", ")
	}
	f.Add(api.LevelOK, "files", "", "to use them again: spctl config source files", "%s", text)
}

// Clock judges how far a node's clock is off the leader's.
func (f *Findings) Clock(node string, off time.Duration) {
	switch hint := "check NTP on it and on the leader"; {
	case off.Abs() > ClockLead:
		f.Add(api.LevelFail, "clock", node, hint, "%s off the leader's (a node more than %s off the median does not lead)", off, ClockLead)
	case off.Abs() > api.ClockShown:
		f.Add(api.LevelWarn, "clock", node, hint, "%s off the leader's (limit %s)", off, api.ClockShown)
	}
}

// zones judges a node's time zones by the leader's, empty where that is not known.
func (f *Findings) zones(node, own, leading string) {
	if leading != "" && own != leading {
		f.Add(api.LevelWarn, "zones", node, "finish the upgrade: jobs in a zone whose rules changed run at other times while this node is the leader",
			"uses the time zone data of %s, the leader that of %s", cmp.Or(own, "its host"), leading)
	}
}

// host judges what a node says of itself.
func (f *Findings) host(node string, r *Host) {
	if len(r.Faults) > 0 {
		f.Add(api.LevelFail, "node", node, "see its log", "%s", strings.Join(r.Faults, "; "))
	}
	if r.DiskAll > 0 {
		switch free := 100 * r.DiskFree / r.DiskAll; {
		case free < DiskFail:
			f.Add(api.LevelFail, "disk", node, "free some space before the node stops; Saltpeter deletes its old output itself", "%d %% of its disk is free", free)
		case free < diskWarn:
			f.Add(api.LevelWarn, "disk", node, "make room; Saltpeter deletes its old output itself", "%d %% of its disk is free", free)
		}
	}
	if r.Missing > 0 {
		f.Add(api.LevelWarn, "segments", node, "it fetches them from the others", "lacks %s of output", units.Count(r.Missing, "segment"))
	}
	if r.Damaged != "" {
		f.Add(api.LevelWarn, "segments", node, "check the disk and its file system; all other output can be read", "damaged output: %s", r.Damaged)
	}
	if r.Certificate != "" {
		level := api.LevelWarn
		if r.NoTLS {
			level = api.LevelFail
		}
		f.Add(level, "certificate", node, api.CertificateHint, "API: %s", r.Certificate)
	}
	if r.Errors > 0 {
		f.Add(api.LevelWarn, "files", node, "see spctl status on that node", "%s in its configuration files: the last good ones stay active", units.Count(r.Errors, "error"))
	}
}
