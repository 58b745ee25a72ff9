// Package health monitors the conditions that determine whether a node is fit to be the leader: clock skew
// ([ClockSkewMonitor]), free disk space ([DiskGuard]) and which members respond ([NodeReportExchange]). [CheckCluster]
// turns the members' reports into checks with suggested fixes.
//
// A leader whose clock is off, or whose disk is nearly full, transfers leadership to a healthier node (see [Voters]).
// If there is none, it remains the leader and reports that through the Problem methods, because a cluster that keeps
// holding elections does no work.
//
// No goroutine outlives the call that started it. The Watch methods and [DiskGuard.TransferIfNearlyFull] run in the
// caller's goroutine.
package health
