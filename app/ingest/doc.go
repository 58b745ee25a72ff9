// Package ingest commits the requests and updates of wrappers to the replicated state, whichever node they connect to.
//
// Each node's gateway forwards them to the leader through a [LeaderClient]. On the leader, [Leader] commits them and
// responds. [Gateways] lists the URLs that wrappers dial. [LaunchKeys] issues and checks the start tokens that show
// that a wrapper was launched, and [ProofVerifier] verifies which machine it runs on.
//
// A response without an error means that the change is committed. A wrapper treats "not found" and rejections as final,
// so they are returned only after a barrier. The package starts no goroutines.
package ingest
