// Package released holds what each release has stored, and tests that today's nodes open all of it. It starts no
// goroutines.
//
// Each archive in testdata was made by the unchanged programs of one release, as a cluster of three nodes:
//
//	n1, n2, n3    the data directories
//	config, key   the job files and the cluster key, which is a test secret
//	backup        the result of "spctl snapshot save --with-output"
//	record.json   a [Record] of what the release's API answered
//
// The leader was killed, and both it and one follower have a snapshot. The third node had stopped earlier, and has only
// the first half of the log. So one node replays the entries whose effect the others load from a snapshot.
//
// The archives represent users' data, so never make one again. To add a release, add it to [Commits], add what it newly
// stores to the command record, and run "make record-release".
package released

import (
	"fmt"
	"time"
)

// Commits lists the releases, oldest first.
var Commits = []string{"78eab0a", "0a89896", "043a218", "24376b6", "d080422", "19fe39c", "3ee0a09", "d37ddb10"}

// NodeCount is the number of nodes in an archive.
const NodeCount = 3

// Record is what a release said about its state, just before its nodes were stopped.
type Record struct {
	StoppedAt time.Time
	Token     string // an admin's token
	Answers   []Answer
}

// Answer is the body that the API returned for a GET request.
type Answer struct {
	Path string // below /api/v1/
	Body []byte
	// IsInBackup is false if a restore is meant to change the answer.
	IsInBackup bool
}

// NodeName returns the name of a node, which is also that of its data directory. Nodes are numbered from 1.
func NodeName(number int) string { return fmt.Sprint("n", number) }

// NodeHost returns the address that a node's data directory has recorded.
func NodeHost(number int) string { return fmt.Sprint("127.0.0.", 10+number) }

// NodeFlags returns the flags of a node whose archive is unpacked in dir.
func NodeFlags(dir string, number int) []string {
	name := NodeName(number)
	return []string{
		"--name", name, "--bind", NodeHost(number), "--data-dir", dir + "/" + name, "-c", dir + "/config",
		"--key-file", dir + "/key", "--node-file", dir + "/node.yaml", "-l", dir + "/logs-" + name,
		"--local-state", dir + "/machines", "--socket", dir + "/" + name + ".sock",
		"--join", fmt.Sprintf("%s:8890,%s:8890,%s:8890", NodeHost(1), NodeHost(2), NodeHost(3)),
	}
}
