package saltclient

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
)

// Master is a connection to one Salt master. Its methods may be called side by side; each ends when its context does. Their
// errors are one of the classes below, wrapped around what Salt said.
type Master interface {
	// Name tells masters apart, for people and as a label of metrics: "salt01", "https://10.0.0.5:8000".
	Name() string
	// Resolve gives the minions that an expression matches by what the master has in its caches; nobody is asked, so those
	// that are down are among them. No minion and no error means that nothing matches.
	Resolve(ctx context.Context, e Expression) (Matched, error)
	// Publish sends a job under its id and gives the minions that the master expects to do it. The same id again is no
	// second execution as long as the minion remembers it.
	Publish(ctx context.Context, p *Publication) (minions []string, err error)
	// Ping asks minions (test.ping) and tells of each that answers, until all have or ctx's deadline has come, which is no
	// error.
	Ping(ctx context.Context, p Ping, answered func(minion string)) error
	// Returns gives what these minions have returned so far for a publication, sorted by minion; output is as in the publication.
	// With an error, too, it may give some.
	Returns(ctx context.Context, id saltpeter.LaunchID, minions []string, output int) ([]Return, error)
	// Key gives the public key (PEM, "PUBLIC KEY") that the master has accepted for a minion; ErrNoKey where there is none.
	Key(ctx context.Context, minion string) ([]byte, error)
	// Health asks whether the master itself answers, not only what stands before it.
	Health(ctx context.Context) (Health, error)
}

// Expression says which minions are meant, in Salt's words.
type Expression struct {
	Type string   // a job's target_type: glob pcre list grain grain_pcre pillar pillar_pcre nodegroup range compound ipcidr
	Text []string // one text; the minions' ids where Type is "list"; a compound one may be given word by word
}

// travels reports whether it goes to minions as it stands: of a list, and of a range, all ids do.
func (e Expression) travels() bool { return e.Type != "" && e.Type != "list" && e.Type != "range" }

// expressionOf gives a job's target.
func expressionOf(job *saltpeter.Job) Expression {
	return Expression{Type: job.TargetType, Text: job.Targets}
}

// Matched is the answer to an expression.
type Matched struct {
	Minions []string // sorted
	Missing []string // ids of a list that the master has no accepted key of; sorted
}

// Ping asks who is up.
type Ping struct {
	Minions []string
	By      Expression // that they must match, also by their own data; none where its Type is empty
	Most    bool       // of those that it matches are asked
	// Quiet is after how much silence since the last answer nobody is waited for any more; 0 = for ever. It is for a master whose answers come
	// together.
	Quiet time.Duration
}

// targets gives what is published to, under one id. A list goes to every minion as a whole, so there are no long ones.
func (p *Ping) targets() (out []Expression) {
	if p.Most && len(p.Minions) > listLimit && p.By.travels() {
		return []Expression{p.By}
	}
	for list := range slices.Chunk(p.Minions, listLimit) {
		out = append(out, p.By.beside(list))
	}
	return out
}

// Publication is one job for minions.
type Publication struct {
	ID       saltpeter.LaunchID
	Target   Expression
	Function string         // "cmd.run_all"
	Kwargs   map[string]any // of the function: strings, booleans, numbers, lists and maps of them
	// Output is how much of each text of a return is wanted, in bytes; what is beyond need not travel. 0 means that nobody will ask
	// what came back.
	Output int
	// Deadline is when it is too late to begin: a request that waited somewhere for longer is refused with ErrUnreachable.
	// Zero means that it is never too late. It is for publications that are executions.
	Deadline time.Time

	carries *carried // of a launch that may be put together with others
}

// Return is what a minion returned for a publication.
type Return struct {
	Minion  string
	Code    int    // Salt's retcode; the command's own where the function runs one
	Success bool   // what Salt thinks of it
	Stdout  string // of cmd.run_all, else the return as text
	Stderr  string
	LeftOut int // bytes that these had beyond what was wanted
	// TimedOut says that the minion ended the command at the publication's timeout. What it had written is lost.
	TimedOut bool
	// Refused is Salt's text where the function itself could not be done: not available, wrong user, no such directory.
	Refused string
}

// Health is how a master is.
type Health struct {
	Version string        // of Salt, "3007.14"
	Took    time.Duration // that the answer needed
	// Filtered says that publishes go only to the minions that they are for (zmq_filtering); otherwise every minion takes
	// every publish.
	Filtered bool
	Minions  int    // accepted keys
	Notes    string // what an operator should know: a version with known faults, a right that is missing; may be empty
}

// The classes of errors.
var (
	// ErrUnreachable says that it certainly did not get there: nothing was published. Try another master.
	ErrUnreachable = errors.New("salt master can't be reached")
	// ErrOutcomeUnknown says that it may or may not have been published: do it again under the same id, there or elsewhere.
	ErrOutcomeUnknown = errors.New("salt gave no clear answer")
	// ErrDenied says that Salt does not let us: login, permission, client not enabled. Another master may.
	ErrDenied = errors.New("salt denies it")
	// ErrExpression says that the expression is wrong or needs something that the master has not: an unknown nodegroup, a
	// malformed compound, a range without its server. The same on every master with the same configuration.
	ErrExpression = errors.New("target expression is not understood by salt")
	// ErrNoKey says that the master has accepted no key for the minion.
	ErrNoKey = errors.New("no accepted key")
)
