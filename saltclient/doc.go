// Package saltclient delivers launches to Salt minions through one or more Salt masters. It resolves target
// expressions, publishes jobs under Saltpeter's own IDs, pings minions, and reads their keys and returns. A return is
// Salt's term for a minion's result of a job. A launch is the message that starts a job's wrapper, sp_wrapper, on
// machines.
//
// A [Master] is a connection to one Salt master. [Bridge] reaches the master on this host through Salt's own Python,
// [API] uses salt-api, and [RemoteMaster] uses the master of another node. [Masters] combines them into the scheduler's
// launcher. It chooses a master for each publish, fails over to the next one, and limits the load on each.
// [PublicationBuilder] builds the publications that start wrappers.
//
// A launch only starts sp_wrapper, which then requests its command from the cluster. So if the outcome of a publish is
// unknown, it is safe to publish again under the same ID, even through another master. Jobs that run without the
// wrapper are the exception (see [Masters.Execute]): publishing executes the command, so they are published only once.
// After an unknown outcome, the caller looks for their returns instead.
//
// [Bridge.Run] owns the bridge process and its goroutines, and [Masters.Run] owns the goroutines that monitor the
// masters. Work that several callers share (matching a target, reading keys, publishing batched launches) runs in
// goroutines that can outlive a call, and that exit when the work is done.
package saltclient
