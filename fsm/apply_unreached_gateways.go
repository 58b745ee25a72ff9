package fsm

import "slices"

// MaxMachinesWithUnreachedGateways is how many machines can have unreached gateways on record. One is enough to show
// the fault, and the others report again.
const MaxMachinesWithUnreachedGateways = 100

// SetUnreachedGateways is the command that records the gateways to which a machine can't connect. An empty list
// deletes the machine's record.
type SetUnreachedGateways struct {
	Machine string   `cbor:"1,keyasint,omitempty"`
	URLs    []string `cbor:"2,keyasint,omitempty"`
}

// Code implements [Command].
func (*SetUnreachedGateways) Code() Code { return CodeSetUnreachedGateways }

func (c *SetUnreachedGateways) apply(a *applier) any {
	records := slices.DeleteFunc(slices.Clone(a.s.UnreachedGateways),
		func(old SetUnreachedGateways) bool { return old.Machine == c.Machine })
	if len(c.URLs) > 0 && len(records) < MaxMachinesWithUnreachedGateways {
		records = append(records, *c)
	}
	a.s.UnreachedGateways = records
	return Done{}
}

// UnreachedGateways returns the URLs to which machines can't connect, by machine.
func (v *View) UnreachedGateways() map[string][]string {
	urls := map[string][]string{}
	for _, record := range v.s.UnreachedGateways {
		urls[record.Machine] = record.URLs
	}
	return urls
}
