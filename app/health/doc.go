// Package health knows how this host and the others are, as far as it decides who leads: how far clocks are apart ([Clocks]), which disk has
// room ([DiskGuard]), and who answers ([Reports]). [CheckCluster] says what is wrong, and what to do about it.
//
// A leader whose clock is off, or whose disk is nearly full, hands on to a node that is better ([Voters]); where none is, it stays and says so
// (the Problem methods), since a cluster that goes round in elections does no work. Nothing here starts a goroutine that outlives its
// call: Watch and HandOnIfShort run in their caller's.
package health
