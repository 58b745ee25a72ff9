package salttest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/saltclient"
)

// Fault describes how calls to a fake master misbehave. The zero value has no effect.
type Fault struct {
	// Ops lists the affected calls: resolve, publish, ping, returns, key, standings or health. Nil means all.
	Ops           []string
	Calls         int           // number of calls to affect; 0 means all until ClearFaults
	Delay         time.Duration // how long each call takes
	Hang          bool          // calls block until their context is done
	Err           error         // error that the calls return
	Delivered     bool          // a publish is delivered even if it fails, hangs or has an empty response
	EmptyResponse bool          // a publish reports no matching minions, as an overloaded master does
}

// InjectFault injects a fault. Several faults can be active, and each call uses the first one that applies to it.
func (m *FakeMaster) InjectFault(fault Fault) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults = append(m.faults, &fault)
}

// ClearFaults removes all faults.
func (m *FakeMaster) ClearFaults() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults = nil
}

// applyFault makes a call of the operation op wait, hang or fail, if an injected fault applies to the call.
func (m *FakeMaster) applyFault(ctx context.Context, op string) error {
	return m.nextFault(op).simulate(ctx, saltclient.ErrUnreachable)
}

// nextFault counts a call of op and returns the first fault that applies to it, or the zero Fault.
func (m *FakeMaster) nextFault(op string) Fault {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls[op]++
	for i, fault := range m.faults {
		if fault.Ops != nil && !slices.Contains(fault.Ops, op) {
			continue
		}
		if fault.Calls > 0 {
			fault.Calls--
			if fault.Calls == 0 {
				m.faults = slices.Delete(m.faults, i, i+1)
			}
		}
		return *fault
	}
	return Fault{}
}

// simulate waits or hangs as the fault specifies, and then returns the fault's error. If ctx ends during the wait, it
// returns an error that wraps timeoutErr.
//
// The caller chooses timeoutErr to suit the operation. For example, a timeout while publishing means that the outcome
// is unknown.
func (f Fault) simulate(ctx context.Context, timeoutErr error) error {
	if f.Hang {
		<-ctx.Done()
		return fmt.Errorf("%w: %w", timeoutErr, ctx.Err())
	}
	if f.Delay > 0 {
		select {
		case <-time.After(f.Delay):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", timeoutErr, ctx.Err())
		}
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", saltclient.ErrUnreachable, ctx.Err())
	}
	return f.Err
}
