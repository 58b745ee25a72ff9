package main

import (
	"math/rand/v2"
	"time"
)

// faultKind is a kind of fault. Its value is the name shown in the report.
type faultKind string

const (
	faultKill            faultKind = "kill -9"
	faultStop            faultKind = "SIGSTOP"
	faultTerminate       faultKind = "SIGTERM"
	faultPartition       faultKind = "cut off"
	faultDropIncoming    faultKind = "cut, nothing in"
	faultDropOutgoing    faultKind = "cut, nothing out"
	faultShortFreeze     faultKind = "disk frozen"
	faultLongFreeze      faultKind = "disk frozen for long"
	faultDiskFull        faultKind = "disk full"
	faultSyncError       faultKind = "sync fails"
	faultNewAddress      faultKind = "new address"
	faultAllNewAddresses faultKind = "all addresses new"
	faultDivergedConfig  faultKind = "files differ"
)

var faultKinds = []faultKind{
	faultKill, faultStop, faultTerminate, faultPartition, faultDropIncoming, faultDropOutgoing, faultShortFreeze,
	faultLongFreeze, faultDiskFull, faultSyncError, faultNewAddress, faultAllNewAddresses, faultDivergedConfig,
}

// fault is one planned fault.
type fault struct {
	kind          faultKind
	onLeader      bool // whether the victim is the leader or a follower
	followerIndex int  // 0 or 1; used if the victim is a follower
	duration      time.Duration
}

func (f fault) victimRole() string {
	if f.onLeader {
		return "leader"
	}
	return "follower"
}

// plan generates an endless sequence of faults. Each round contains every kind once, and each kind alternates between
// the leader and a follower from round to round.
type plan struct {
	rand        *rand.Rand
	round       int
	leaderFirst map[faultKind]bool // whether a kind hits the leader in the first round
	queue       []fault
}

func newPlan(seed uint64) *plan {
	p := &plan{rand: rand.New(rand.NewPCG(seed, 3)), leaderFirst: make(map[faultKind]bool)}
	for _, kind := range faultKinds {
		p.leaderFirst[kind] = p.rand.IntN(3) > 0
	}
	return p
}

func (p *plan) next() fault {
	if len(p.queue) == 0 {
		for _, kind := range faultKinds {
			f := fault{kind: kind, onLeader: p.leaderFirst[kind] == (p.round%2 == 0), followerIndex: p.rand.IntN(2)}
			f.duration = p.randomDuration(kind)
			p.queue = append(p.queue, f)
		}
		p.rand.Shuffle(len(p.queue), func(i, j int) { p.queue[i], p.queue[j] = p.queue[j], p.queue[i] })
		p.round++
	}
	f := p.queue[0]
	p.queue = p.queue[1:]
	return f
}

// randomDuration returns how long a fault of the given kind lasts. Faults in the first round are shorter.
func (p *plan) randomDuration(kind faultKind) time.Duration {
	between := func(from, to float64) time.Duration {
		if p.round == 0 {
			to = from + (to-from)/4
		}
		return time.Duration((from + p.rand.Float64()*(to-from)) * float64(time.Second)).Round(100 * time.Millisecond)
	}
	switch kind {
	case faultKill, faultTerminate, faultNewAddress, faultAllNewAddresses: // the delay before the restart
		return between(0.1, 3)
	case faultStop:
		return 4 * time.Second
	case faultPartition, faultDropIncoming, faultDropOutgoing:
		return between(4, 14)
	case faultShortFreeze: // shorter than the watchdog's timeout
		return between(3, 8)
	case faultLongFreeze:
		return between(13, 16)
	case faultDiskFull, faultDivergedConfig:
		return between(3, 8)
	default: // lasts until the node exits
		return 0
	}
}
