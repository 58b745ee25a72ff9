package saltpeter

import "time"

// LaunchSight is the former name of [WrapperInfo].
//
// Deprecated: Use [WrapperInfo].
type LaunchSight = WrapperInfo

// WaitSight is the former name of [StandbyInfo].
//
// Deprecated: Use [StandbyInfo].
type WaitSight = StandbyInfo

// StartAsk is the former name of [GrantRequest].
//
// Deprecated: Use [GrantRequest].
type StartAsk = GrantRequest

// StartAnswer is the former name of [GrantResponse].
//
// Deprecated: Use [GrantResponse].
type StartAnswer = GrantResponse

// ResumeAsk is the former name of [ResumeRequest].
//
// Deprecated: Use [ResumeRequest].
type ResumeAsk = ResumeRequest

// ResumeAnswer is the former name of [ResumeResponse].
//
// Deprecated: Use [ResumeResponse].
type ResumeAnswer = ResumeResponse

// ReportAnswer is the former name of [ReportResponse].
//
// Deprecated: Use [ReportResponse].
type ReportAnswer = ReportResponse

// PlacesOf is the former name of [SlotUsage].
//
// Deprecated: Use [SlotUsage].
type PlacesOf = SlotUsage

// Grant is the former name of [Token.RoleSpec].
//
// Deprecated: Use [Token.RoleSpec].
func (t *Token) Grant() string {
	return t.RoleSpec()
}

// GrantText is the former name of [FormatRoleSpec].
//
// Deprecated: Use [FormatRoleSpec].
func GrantText(role Role, groups []string) string {
	return FormatRoleSpec(role, groups)
}

// ParseGrant is the former name of [ParseRoleSpec].
//
// Deprecated: Use [ParseRoleSpec].
func ParseGrant(text string) (Role, []string, error) {
	return ParseRoleSpec(text)
}

// Good is the former name of [Token.ValidAt].
//
// Deprecated: Use [Token.ValidAt].
func (t *Token) Good(millis int64) bool {
	return t.ValidAt(millis)
}

// EventKnownSet is the former name of [EventKnownFailureSet].
//
// Deprecated: Use [EventKnownFailureSet].
const EventKnownSet = EventKnownFailureSet

// EventKnownLifted is the former name of [EventKnownFailureCleared].
//
// Deprecated: Use [EventKnownFailureCleared].
const EventKnownLifted = EventKnownFailureCleared

// Reader is the former name of [FeedReader].
//
// Deprecated: Use [FeedReader].
type Reader = FeedReader

// Numbers is the former name of [RecentNumbers].
//
// Deprecated: Use [RecentNumbers].
type Numbers = RecentNumbers

// Of is the former name of [Batch.SizeFor].
//
// Deprecated: Use [Batch.SizeFor].
func (b Batch) Of(n int) int {
	return b.SizeFor(n)
}

// Before is the former name of [Job.Predecessors].
//
// Deprecated: Use [Job.Predecessors].
func (j *Job) Before() []string {
	return j.Predecessors()
}

// OverlapSentence is the former name of [AllowOverlapPhrase].
//
// Deprecated: Use [AllowOverlapPhrase].
const OverlapSentence = AllowOverlapPhrase

// WrapperPlaces is the former name of [WrapperSearchPaths].
//
// Deprecated: Use [WrapperSearchPaths].
func WrapperPlaces(path string) (first, second string) {
	return WrapperSearchPaths(path)
}

// Moment is the former name of [Job.SplayDelay].
//
// Deprecated: Use [Job.SplayDelay].
func (j *Job) Moment(machine string) time.Duration {
	return j.SplayDelay(machine)
}

// Whole is the former name of [FullShare].
//
// Deprecated: Use [FullShare].
const Whole = FullShare

// Of is the former name of [Share.CompareRatio].
//
// Deprecated: Use [Share.CompareRatio].
func (s Share) Of(n, total int) int {
	return s.CompareRatio(n, total)
}

// Limit is the former name of [MachineLimit].
//
// Deprecated: Use [MachineLimit].
type Limit = MachineLimit

// Unreached is the former name of [UnreachedError].
//
// Deprecated: Use [UnreachedError].
type Unreached = UnreachedError

// Unstarted is the former name of [UnstartedError].
//
// Deprecated: Use [UnstartedError].
type Unstarted = UnstartedError

// Returned is the former name of [WrapperlessResult].
//
// Deprecated: Use [WrapperlessResult].
type Returned = WrapperlessResult

// Resolved is the former name of [ResolvedMachine].
//
// Deprecated: Use [ResolvedMachine].
type Resolved = ResolvedMachine

// Spec is the former name of [CommandSpec].
//
// Deprecated: Use [CommandSpec].
type Spec = CommandSpec

// GrantLimit is the former name of [GrantTTL].
//
// Deprecated: Use [GrantTTL].
func GrantLimit(lostAfter time.Duration) time.Duration {
	return GrantTTL(lostAfter)
}

// Remark is the former name of [OutputGap.Placeholder].
//
// Deprecated: Use [OutputGap.Placeholder].
func (g OutputGap) Remark() string {
	return g.Placeholder()
}

// MaxCovers is the former name of [MaxSkipSpan].
//
// Deprecated: Use [MaxSkipSpan].
const MaxCovers = MaxSkipSpan

// LeftOut is the former name of [Counts.Skipped].
//
// Deprecated: Use [Counts.Skipped].
func (c *Counts) LeftOut() int {
	return c.Skipped()
}

// Tally is the former name of [Run.CumulativeCounts].
//
// Deprecated: Use [Run.CumulativeCounts].
func (r *Run) Tally() Counts {
	return r.CumulativeCounts()
}

// EveryJob is the former name of [AllJobsResource].
//
// Deprecated: Use [AllJobsResource].
const EveryJob = AllJobsResource

// Waits is the former name of [Settings.AllowsStandby].
//
// Deprecated: Use [Settings.AllowsStandby].
func (s *Settings) Waits() bool {
	return s.AllowsStandby()
}

// Sets is the former name of [Settings.IsSet].
//
// Deprecated: Use [Settings.IsSet].
func (s *Settings) Sets(key string) bool {
	return s.IsSet(key)
}

// KeepingAMonth is the former name of [Settings.WithMonthOfHistory].
//
// Deprecated: Use [Settings.WithMonthOfHistory].
func (s Settings) KeepingAMonth() Settings {
	return s.WithMonthOfHistory()
}

// LeftOut is the former name of [TargetState.IsSkipped].
//
// Deprecated: Use [TargetState.IsSkipped].
func (s TargetState) LeftOut() bool {
	return s.IsSkipped()
}

// Nexts is the former name of [TargetState.Successors].
//
// Deprecated: Use [TargetState.Successors].
func (s TargetState) Nexts() []TargetState {
	return s.Successors()
}

// OfExecution is the former name of [Nonce.IsWrapperless].
//
// Deprecated: Use [Nonce.IsWrapperless].
func (n Nonce) OfExecution() bool {
	return n.IsWrapperless()
}

// Shadows is the former name of [Settings.IsGroupInShadowMode].
//
// Deprecated: Use [Settings.IsGroupInShadowMode].
func (s *Settings) Shadows(group string) bool {
	return s.IsGroupInShadowMode(group)
}

// ExecutionNonce is the former name of [WrapperlessNonce].
//
// Deprecated: Use [WrapperlessNonce].
func ExecutionNonce(launch LaunchID) Nonce {
	return WrapperlessNonce(launch)
}

// ExecLimit is the former name of [CommandSpec.StartTimeout].
//
// Deprecated: Use [CommandSpec.StartTimeout].
func (s *CommandSpec) ExecLimit() time.Duration {
	return s.StartTimeout()
}

// Gap is the former name of [OutputGap].
//
// Deprecated: Use [OutputGap].
type Gap = OutputGap

// Heartbeat is the former name of [Run.HeartbeatInterval].
//
// Deprecated: Use [Run.HeartbeatInterval].
func (r *Run) Heartbeat() time.Duration {
	return r.HeartbeatInterval()
}

// Blocker is the former name of [Skip.BlockingRunID].
//
// Deprecated: Use [Skip.BlockingRunID].
func (s *Skip) Blocker() string {
	return s.BlockingRunID()
}
