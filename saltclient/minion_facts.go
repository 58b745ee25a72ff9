package saltclient

import (
	"context"
	"errors"
	"sync"
	"time"
)

// minionFacts is what the masters know about one minion.
type minionFacts struct {
	accepted  int // the number of masters that have accepted its key
	uncached  int // the number of those that lack the data to match it against the expression
	isPending bool
}

// lookUpMinions asks the working masters about minions. isAnyDown is true if there is another master, which may know
// more. An error means that a working master didn't answer.
func (m *Masters) lookUpMinions(
	ctx context.Context, e TargetExpression, minions []string,
) (facts map[string]minionFacts, isAnyDown bool, err error) {
	if len(minions) == 0 {
		return nil, false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, masterCallTimeout)
	defer cancel()
	usesData, usesPillar := e.usesTermTypes("GPIJS"), e.usesTermTypes("IJ")

	facts = make(map[string]minionFacts)
	var mu sync.Mutex // guards the results
	m.forEachConnection(func(c *masterConnection) {
		accepted, statuses, masterErr := c.lookUpMinions(ctx, minions)
		mu.Lock()
		defer mu.Unlock()
		if errors.Is(masterErr, errMasterDown) {
			isAnyDown = true
		} else {
			err = errors.Join(err, masterErr)
		}
		for _, id := range accepted {
			f := facts[id]
			f.accepted++
			if (statuses[id].Blank && usesData) || (statuses[id].NoPillar && usesPillar) {
				f.uncached++
			}
			facts[id] = f
		}
		for id, status := range statuses {
			f := facts[id]
			f.isPending = f.isPending || status.Pending
			facts[id] = f
		}
	})
	return facts, isAnyDown, err
}

// errMasterDown means that a master is failing, or counts as down because it has no keys.
var errMasterDown = errors.New("salt master is down")

func (c *masterConnection) lookUpMinions(
	ctx context.Context, minions []string,
) (accepted []string, statuses map[string]KeyStatus, err error) {
	if !c.isWorking() {
		return nil, nil, errMasterDown
	}
	// The statuses come first, so that a key that is accepted in between is seen by one of the two calls.
	if reader, ok := c.getMaster().(keyStatusReader); ok {
		statuses, err = reader.Standings(ctx, minions)
		if err != nil && !errors.Is(err, ErrDenied) { // salt-api works without that permission
			return nil, nil, err
		}
	}
	keys, err := c.resolveTarget(ctx, TargetExpression{Type: "list", Text: minions})
	if err == nil && len(keys.Minions) == 0 && c.mayHaveLostKeys(ctx) {
		return nil, statuses, errMasterDown
	}
	return keys.Minions, statuses, err
}

// keylessMasterGrace is how long a master without any accepted key counts as down. It may have been reinstalled.
const keylessMasterGrace = 24 * time.Hour

// mayHaveLostKeys reports whether the master has had no accepted keys for less than keylessMasterGrace.
func (c *masterConnection) mayHaveLostKeys(ctx context.Context) bool {
	all, err := c.resolveTarget(ctx, allMinions)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err != nil:
		return true
	case len(all.Minions) > 0:
		c.keylessSince = time.Time{}
		return false
	case c.keylessSince.IsZero():
		c.keylessSince = time.Now()
	}
	return time.Since(c.keylessSince) < keylessMasterGrace
}
