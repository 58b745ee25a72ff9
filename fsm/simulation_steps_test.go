package fsm

import (
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"

	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/model"
)

// step performs one randomly chosen action.
func (sim *simulation) step() {
	n := sim.intn(100, "step")
	switch {
	case n < 8:
		sim.advanceTime()
	case n < 9:
		sim.apply(&Checkpoint{})
	case n < 24:
		sim.claim()
	case n < 36:
		sim.driveRun()
	case n < 44 && sim.hasRebootJob():
		sim.advanceReboot()
	case n < 50:
		sim.requestGrant()
	case n < 54:
		sim.laterStartStep()
	case n < 69:
		sim.report()
	case n < 72:
		sim.packOutput()
	case n < 78:
		sim.endSilentTargets()
	case n < 81:
		sim.kill()
	case n < 86:
		sim.changeWindows()
	case n < 90:
		sim.retain()
	case n < 91:
		sim.moveReader()
	case n < 92:
		sim.configure()
	case n < 95:
		sim.applyRareCommand()
	case n < 97:
		sim.apply(sim.arbitraryCommand())
	default:
		sim.snapshotStep()
	}
}

func (sim *simulation) advanceTime() {
	sim.now += pick(sim, "time", int64(1), 500, 1000, 5000, 60_000, 1800_000, 7200_000, -3000, -60_000)
	if sim.chance(10, "term") {
		sim.term++
	}
}

func (sim *simulation) claim() {
	s := sim.primary.store.state
	c := &ClaimRuns{}
	lastTicks := make(map[string]int64) // the planner claims each job's ticks in order
	for range 1 + sim.intn(3, "claims") {
		j, ok := s.jobs.Get(pick(sim, "job", "a", "b", "c"))
		if !ok {
			continue
		}
		claim := model.Claim{
			Job:    j.Name,
			Digest: j.Digest,
			Tick:   sim.now/1000 - int64(sim.intn(4, "late")) + int64(boolToInt(sim.chance(5, "early"))),
			Cause:  "tick",
		}
		switch sim.intn(10, "kind") {
		case 0:
			claim.Skip = pick(sim, "reason", model.SkipMissed, model.SkipNoLauncher)
			claim.LastTick = claim.Tick + 2
			claim.Count = 2
		case 1:
			claim.Digest[0]++
		case 2:
			claim.DelayedRun = sim.pickRun()
		}
		if claim.Tick > lastTicks[j.Name] {
			lastTicks[j.Name] = max(claim.Tick, claim.LastTick)
			c.Claims = append(c.Claims, claim)
		}
	}
	if due, next := sim.primary.store.View().DueRetries(sim.now, 3); next != 0 || len(due) > 0 {
		sim.apply(&RetryRuns{Runs: append(due, sim.pickRun())})
	}
	if sim.chance(15, "by hand") {
		sim.apply(&StartRun{
			Request: model.StartRequest{
				Job:            pick(sim, "job", "a", "b", "c", "x"),
				IdempotencyKey: pick(sim, "key", "k1", "k2", "k3", ""),
				Note:           pick(sim, "note", "", "", "n"),
				Machines:       pick(sim, "on", nil, []string{"m1"}, []string{"m1", "m2", "m4"}),
			},
		})
		return
	}
	sim.apply(c)
}

// pickRun returns a random run number, usually that of an unfinished run.
func (sim *simulation) pickRun() uint64 {
	s := sim.primary.store.state
	nums := s.unfinished.Keys()
	if len(nums) == 0 || sim.chance(20, "any run") {
		nums = append(s.runs.runNumbers(), 999_999)
	}
	return pick(sim, "run", nums...)
}

func (sim *simulation) driveRun() {
	num := sim.pickRun()
	r, ok := sim.primary.store.state.runs.Get(num)
	switch {
	case !ok || (r.State == model.RunClaimed && sim.chance(80, "targets")):
		setTargets := &SetTargets{
			Run:    num,
			ListID: pick(sim, "attempt", "1", "2"),
			Last:   sim.chance(70, "last"),
			Part:   boolToInt(sim.chance(30, "part")),
		}
		for i := range 1 + sim.intn(5, "machines") {
			setTargets.Machines = append(setTargets.Machines, fmt.Sprint("m", (i+sim.intn(3, "machine"))%5))
			if sim.chance(10, "down") {
				setTargets.DownIndexes = append(setTargets.DownIndexes, i)
			}
		}
		setTargets.Launch = sim.chance(30, "launch at once")
		if ok && len(r.Machines) > 0 && sim.chance(30, "left") {
			setTargets.DepartedMachines = []string{fmt.Sprint("m", sim.intn(5, "machine"))}
		}
		sim.apply(setTargets)
	case r.State == model.RunClaimed:
		sim.apply(&EndRun{
			Run:   num,
			State: pick(sim, "end", model.RunLaunchFailed, model.RunNoTargets, model.RunOK),
			Text:  pick(sim, "text", "", "why"),
		})
	default:
		batch := max(0, len(r.Batches)-boolToInt(sim.chance(20, "again")))
		var c Command = &LaunchBatch{Run: num, Batch: batch}
		if sim.chance(30, "publishing is executing") {
			c = &ExecuteBatch{Run: num, Batch: batch}
		}
		res := sim.apply(c)
		if launch, ok := res.(BatchLaunched); ok && launch.Launch != nil {
			sim.launches = append(sim.launches, launch.Launch)
		}
	}
}

func (sim *simulation) pickNonce() model.Nonce {
	return model.Nonce{pick(sim, "nonce", byte(1), 1, 1, 1, 2)}
}

func (sim *simulation) requestGrant() {
	if len(sim.launches) == 0 {
		return
	}
	// Pick one of the newest launches, because older runs are usually finished or deleted.
	launch := sim.launches[max(0, len(sim.launches)-1-sim.intn(4, "launch"))]
	i := sim.intn(len(launch.Targets), "target")
	wrapper := model.WrapperInfo{
		Launch:  launch.ID,
		Machine: launch.Machines[i],
		BootID:  pick(sim, "boot", "b1", "b1", "b2"),
		Remark:  pick(sim, "remark", "", "may still run"),
	}
	if sim.hasRebootJob() {
		wrapper.PID1Start = pick(sim, "init", "1", "1", "2", model.UnknownPID1Start, "")
	}
	if sim.chance(5, "wrong machine") {
		wrapper.Machine = "other"
	}
	if sim.chance(15, "locked") {
		sim.apply(&RefuseLock{Refusal: model.LockRefusal{Wrapper: wrapper, Ref: targetRef(launch, i), Text: "held"}})
		return
	}
	sim.apply(&StartTarget{
		Request: model.GrantRequest{Wrapper: wrapper, Ref: targetRef(launch, i), Nonce: sim.pickNonce(), RequestNum: 1},
	})
}

// pickTarget returns a random target, usually one whose grant holder has not sent its result yet.
func (sim *simulation) pickTarget() model.TargetRef {
	var granted, all []model.TargetRef
	for _, r := range sim.primary.store.state.runs.all() {
		for i := range r.numTargets() {
			ref := model.TargetRef{Run: r.Num, Target: i}
			all = append(all, ref)
			if r.targetAt(i).nonce != nil {
				granted = append(granted, ref)
			}
		}
	}
	if len(granted) == 0 || sim.chance(10, "any target") {
		granted = append(all, model.TargetRef{Run: 1, Target: 77})
	}
	return pick(sim, "target", granted...)
}

func (sim *simulation) report() {
	c := &Report{}
	for range 1 + sim.intn(2, "reports") {
		ref := sim.pickTarget()
		rep := model.Report{Ref: ref, Nonce: sim.pickNonce()}
		next := uint64(1)
		if t, ok := sim.primary.store.View().Target(ref); ok {
			next = t.NextSeq - seqOffsetOf(t)
			if t.HasGrantHolder && sim.chance(90, "winner") {
				rep.Nonce = t.Nonce
			}
		}
		if len(c.Reports) > 0 && c.Reports[0].Ref == ref {
			rep.Nonce = c.Reports[0].Nonce
		}
		seq := next - min(next-1, uint64(sim.intn(2, "repeated"))) + uint64(boolToInt(sim.chance(10, "gap")))
		for range 1 + sim.intn(4, "words") {
			update := sim.randomUpdate(&seq)
			rep.Updates = append(rep.Updates, update)
		}
		c.Reports = append(c.Reports, rep)
	}
	before := sim.primary.store.View()
	res, ok := sim.apply(c).(ReportResult)
	if !ok {
		return
	}
	if len(c.Reports) == 2 && c.Reports[0].Ref == c.Reports[1].Ref {
		c.Reports[0].Updates = slices.Concat(c.Reports[0].Updates, c.Reports[1].Updates)
		res.Answers[0] = res.Answers[1]
		c.Reports = c.Reports[:1]
	}
	for i, rep := range c.Reports {
		sim.recordAcceptedOutput(before, rep, res.Answers[i])
	}
}

// recordAcceptedOutput adds the output that resp acknowledges to acceptedOutput, and checks the target's count of
// stored bytes.
func (sim *simulation) recordAcceptedOutput(before *View, rep model.Report, resp model.ReportResponse) {
	t, ok := before.Target(rep.Ref)
	if !ok || resp.Refused != "" {
		return
	}
	r, _ := before.Run(rep.Ref.Run)
	def, _ := before.Definition(r.Digest)
	stored := t.StoredBytes
	if after, _ := sim.primary.store.View().Target(rep.Ref); t.Reboot != nil && after.Reboot == nil {
		resp.NextSeq -= seqOffsetOf(t) // the response about a target that has ended counts the output of all steps
	}
	for next := t.NextSeq - seqOffsetOf(t); next < resp.NextSeq; {
		i := slices.IndexFunc(rep.Updates, func(update model.Update) bool { return update.Seq == next })
		if i < 0 {
			sim.t.Fatalf("%v: response %+v acknowledges an update that was not sent", rep.Ref, resp)
		}
		update := rep.Updates[i]
		next++
		if update.Kind == model.UpdateSkip {
			next += max(update.SeqSpan, 1) - 1
		}
		if update.Kind == model.UpdateOutput && stored+uint64(len(update.Data)) <= 3*uint64(def.OutputLimit) {
			stored += uint64(len(update.Data))
			sim.acceptedOutput[rep.Ref] = append(sim.acceptedOutput[rep.Ref], update.Data...)
		}
	}
	if after, ok := sim.primary.store.View().Target(rep.Ref); ok && after.StoredBytes != stored {
		sim.t.Fatalf("%v: %d bytes are stored, want %d", rep.Ref, after.StoredBytes, stored)
	}
}

func (sim *simulation) randomUpdate(seq *uint64) model.Update {
	update := model.Update{
		Kind: pick(sim, "word",
			model.UpdateStarted, model.UpdateOutput, model.UpdateOutput, model.UpdateOutput,
			model.UpdateSkip, model.UpdateResult, model.UpdateDeclined, model.UpdateRemark,
			model.UpdateSoftTimeout, 99),
	}
	switch update.Kind {
	case model.UpdateOutput:
		update.Data = rapid.SliceOfN(rapid.Byte(), 0, 12).Draw(sim.t, "data")
	case model.UpdateSkip:
		update.SeqSpan, update.SkippedBytes = uint64(sim.intn(4, "covers")), 7
	case model.UpdateResult:
		update.Code = pick(sim, "code", 0, 0, 3)
		update.Cause = pick(sim, "cause", model.EndExit, model.EndExit, model.EndTimeout, model.EndKill)
	case model.UpdateDeclined:
		update.Cause = pick(sim, "cause", model.EndExit, model.EndKill)
	default:
		update.Text = pick(sim, "text", "", "t")
		return update
	}
	if update.Kind != model.UpdateDeclined {
		update.Seq = *seq
		*seq += max(update.SeqSpan, 1)
	}
	return update
}

func (sim *simulation) endSilentTargets() {
	num := sim.pickRun()
	if reconnected := sim.primary.store.state.reconnectedRuns.Keys(); len(reconnected) > 0 && sim.chance(50, "back") {
		num = pick(sim, "run", reconnected...)
	}
	r, ok := sim.primary.store.state.runs.Get(num)
	c := &EndTargets{Run: num}
	for i := range uint32(5) {
		if ok && i < r.numTargets() && sim.chance(60, "silent") {
			from := r.targetAt(i).State
			to := model.Lost
			if from.Final() {
				to = from // a reconnected target goes silent again
			} else if from < model.Granted {
				to = pick(sim, "silent", model.NotStarted, model.Unreachable)
			}
			if sim.chance(10, "wrong") {
				to = pick(sim, "any", model.TargetStates()...)
			}
			end := model.TargetEnd{Target: i, From: from, State: to, Text: "silent"}
			if p := r.rebootOf(i); p != nil {
				end.Step = pick(sim, "reboot step", p.Step, p.Step, p.Step-1)
				end.State = pick(sim, "reboot end", to, model.Failed)
			}
			c.Ends = append(c.Ends, end)
		}
	}
	sim.apply(c)
}

func (sim *simulation) kill() {
	c := &Kill{Run: sim.pickRun()}
	if sim.chance(50, "some") {
		c.Machines = []string{fmt.Sprint("m", sim.intn(6, "machine"))}
	}
	sim.apply(c)
}

func (sim *simulation) changeWindows() {
	scope := pick(sim, "scope", model.ScopeAll, model.ScopeGroup, model.ScopeJob, model.ScopeMachine,
		model.ScopeMachine)
	name := map[model.Scope]string{
		model.ScopeGroup: "g", model.ScopeJob: "a", model.ScopeMachine: "m1",
	}[scope]
	pause := scope == model.ScopeJob && sim.chance(50, "pause")
	if sim.chance(60, "lift") {
		if name != "" && sim.chance(30, "wild") {
			name = name[:1] + "*"
		}
		sim.apply(&LiftWindow{Scope: scope, Name: name, Pause: pause, AnyOwner: sim.chance(30, "force")})
		return
	}
	win := model.Window{Scope: scope, Name: name, Pause: pause, Reason: pick(sim, "reason", "", "SAN")}
	if sim.chance(50, "until") {
		win.UntilMillis = sim.now + int64(sim.intn(20_000, "length")) - 1000
	}
	switch {
	case sim.chance(20, "files"):
		patterns := model.FileMaintenance{
			Machines: []string{"m2", pick(sim, "pattern", "m[13]", "x*")}, Jobs: []string{"c"},
		}
		c := &MaintainFiles{On: patterns}
		if sim.chance(60, "off") {
			c = &MaintainFiles{Off: patterns}
		}
		sim.apply(c)
	case sim.chance(50, "one"):
		sim.apply(&SetWindow{Window: win})
	default:
		if name != "" && sim.chance(50, "wild") {
			win.Name, win.IsPattern = name[:1]+"*", true
		}
		if sim.chance(50, "later") {
			win.FromMillis, win.Planned = sim.now+int64(sim.intn(10_000, "from")), true
		}
		sim.apply(&SetWindows{Windows: []model.Window{win, {Scope: model.ScopeMachine, Name: "m3"}}})
	}
}

// moveReader moves a change feed reader forward or backward, or removes it.
func (sim *simulation) moveReader() {
	sim.apply(&MoveReader{
		Reader: model.FeedReader{
			Name:    pick(sim, "reader", "a", "b"),
			Next:    uint64(sim.intn(50, "next")),
			Refused: uint64(sim.intn(3, "refused")),
		},
	})
}

// retain applies one or several retention rounds, so that the retention clock can advance by more than one step.
func (sim *simulation) retain() {
	for range pick(sim, "looks", 1, 1, 7) {
		sim.retainOnce()
	}
}

func (sim *simulation) retainOnce() {
	before := sim.primary.store.View()
	next := before.NextRetentionRound()
	res, _ := sim.apply(&Retain{
		Round:          next + uint64(boolToInt(sim.chance(5, "overtaken"))),
		ClockUntrusted: sim.chance(5, "doubt"),
		Disk:           pick(sim, "disk", DiskLimit{}, DiskLimit{Bytes: 20, Node: "n"}),
	}).(Retained)
	settings := before.Settings()
	var kept model.Run
	after, early := sim.primary.store.View(), 0
	before.Runs(0, func(r *model.Run) bool {
		if _, ok := after.Run(r.Num); ok {
			kept = *r
			return true
		}
		if !r.State.Final() || r.ReconnectedTargets > 0 {
			sim.t.Fatalf("retention deleted run %+v, which is still active", r)
		}
		early += boolToInt(sim.now-r.EndedMillis < minRunAgeMillis)
		return true
	})
	if early > res.Early {
		sim.t.Fatalf("%d runs younger than an hour were deleted, but only %d were counted", early, res.Early)
	}
	if early > 0 && before.TargetCount()+before.s.emptyRuns <= settings.HistoryTargets &&
		int64(before.s.outputBytes) <= settings.OutputTotal {
		sim.t.Fatalf("%d runs younger than an hour were deleted with no limit exceeded; kept %+v", early, kept)
	}
}

func (sim *simulation) applyRareCommand() {
	switch sim.intn(15, "rare") {
	case 14:
		sim.execCommand()
	case 13:
		sim.apply(&MarkLate{Runs: []uint64{sim.pickRun()}})
		if view := sim.primary.store.View(); view.RulesActive(CodeRules7) {
			sim.apply(&MarkLate{Failing: view.FailingRuns(anyTime, anyTime, 9), Hanging: []uint64{sim.pickRun()}})
			sim.apply(&ReportProblems{Resume: []Resumption{{Job: "a"}, {Job: "b", AwaitsStartUntil: anyTime}}})
		}
		if sim.primary.store.state.usesStarts() {
			pace := ReportPace{PauseMillis: pick(sim, "pause", int64(0), 0, 1000)}
			jobs := []JobReport{{"a", pace}, {"b", pace}, {"c", pace}}
			sim.apply(&ReportProblems{Jobs: jobs, RemindChannels: []string{"ops"}})
			urls := []string{"wss://b", "wss://c"}[sim.intn(3, "urls"):]
			sim.apply(&SetUnreachedGateways{Machine: pick(sim, "machine", "m1", "m2"), URLs: urls})
		}
		sim.apply(&SetAlerts{
			Alerts: []model.Alert{
				{Kind: model.AlertMaintenance, Name: pick(sim, "name", "a", "b")}, {Kind: model.AlertSalt},
			}[sim.intn(3, "alerts"):],
		})
	case 12:
		sim.apply(NewestRules())
	case 11:
		sim.apply(&MarkKnown{
			Job: pick(sim, "job", "a", "b", "x"), Remark: pick(sim, "remark", "", "disk"),
			Unmark: sim.chance(30, "off"),
		})
	case 9:
		sim.takeBackup()
	case 10:
		sim.restore()
	case 0:
		sim.apply(&PullMarks{RewindToUnix: sim.now/1000 - int64(sim.intn(100, "back"))})
	case 1:
		sim.apply(&SetNode{
			Node: NodeRecord{
				ID:             pick(sim, "node", "n1", "n2"),
				Name:           "sp",
				Version:        pick(sim, "version", "1", "2"),
				MaxCommandCode: int(NewestCode),
			},
		})
	case 2:
		sim.apply(&InitCluster{ClusterID: pick(sim, "cluster", "c1", "c1", "c2", "")})
	case 3:
		if sim.chance(30, "epoch") {
			sim.apply(&BeginEpoch{
				Epoch: sim.primary.store.state.Epoch + uint64(sim.intn(2, "epoch")), Reason: "restored",
			})
		}
	case 4:
		t := model.Token{
			Name: pick(sim, "name", "ci", "ann", ""),
			Role: model.Role(sim.intn(5, "role")),
			Hash: model.Digest{byte(sim.intn(4, "hash"))},
		}
		if sim.chance(50, "expires") {
			t.ExpiresMillis = sim.now + int64(sim.intn(5000, "expires")) - 100
		}
		sim.apply(&PutToken{Token: t})
	case 5:
		sim.apply(&RevokeToken{Hash: model.Digest{byte(sim.intn(5, "hash"))}})
	case 7:
		sim.apply(&ForgetNode{ID: pick(sim, "id", "n1", "n2", "")})
		sim.apply(&SetVoters{Count: sim.intn(5, "voters")})
		sim.apply(&LoseSegments{
			Round:    sim.primary.store.state.LastLossRound + uint64(sim.intn(3, "loss")),
			InFeed:   sim.chance(50, "feed"),
			Segments: []LostSegment{{FirstNo: 900, LastNo: 900}},
		})
	case 6:
		sim.apply(&SetLaunchKey{KeyID: pick(sim, "key", "k1", "k2", "")})
	default:
		if from, to, ok := sim.primary.store.Output().NextCompaction(); ok {
			sim.apply(&CompactOutput{From: from, To: to})
		} else {
			sim.apply(&CompactOutput{From: uint64(sim.intn(3, "from")), To: uint64(sim.intn(3, "to"))})
		}
	}
}

// execCommand starts a one-off command, as "spctl exec" does.
func (sim *simulation) execCommand() {
	if !sim.primary.store.state.rulesActive(CodeRules3) {
		return
	}
	if s := sim.primary.store.state; !s.rulesActive(CodeRules6) && s.namedMachines > s.maxInMemoryTargets() {
		return // under the released rules, replicas differ after a refusal (see TestRefusedExecLeavesReplicasEqual)
	}
	j := testJob(model.ExecJob)
	j.OneOff = true
	j.AllowOverlap = true
	j.Command = pick(sim, "command", "uptime", "date")
	request := model.StartRequest{Job: j.Name, IdempotencyKey: pick(sim, "key", "e1", "e2", "k1")}
	sim.apply(&RunCommand{Definition: must(j.Encode()), Request: request})
}

// packOutput packs the output of all eligible runs. It uses small parts, and sometimes performs other steps between
// them.
func (sim *simulation) packOutput() {
	store := sim.primary.store
	if !store.View().RulesActive(CodeRules4) {
		return
	}
	nums, _ := store.View().RunsToPack(0, 0, math.MaxInt)
	sim.apply(&PackOutput{})
	for _, num := range nums {
		whole, _, err := store.BuildOutputPackParts(num)
		if err != nil {
			sim.t.Fatalf("pack run %d: %v", num, err)
		}
		for _, part := range splitPackParts(whole, 10+sim.intn(30, "part")) {
			if sim.chance(20, "between") {
				pick(sim, "step", sim.report, sim.retain, sim.snapshotStep, sim.advanceTime)()
			}
			if _, isRefused := sim.apply(&PackOutput{Parts: []OutputPackPart{part}}).(*Refusal); isRefused {
				break // as the leader does; the next part would continue an earlier upload with parts of another size
			}
		}
	}
}

func (sim *simulation) takeBackup() {
	sim.backupParts, sim.outputAtBackup = backupParts(sim.t, sim.primary.store, true), maps.Clone(sim.acceptedOutput)
}

// restore restores the last backup, or abandons the restore partway through.
func (sim *simulation) restore() {
	if sim.backupParts == nil {
		sim.takeBackup()
	}
	sim.restores++
	id := fmt.Sprint("restore ", sim.restores)
	for _, p := range sim.backupParts {
		p.ID = id
		if sim.chance(5, "give up") {
			return
		}
		sim.apply(&p)
	}
	// A restore may roll results back, so forget those. Grants and claimed ticks must still stay unique across the
	// restore.
	sim.transitions.targets = make(map[model.TargetRef]target)
	sim.transitions.endTimes = make(map[uint64]int64)
	sim.transitions.failureModel = nil
	if got, ok := sim.apply(&Restore{ID: id, Parts: len(sim.backupParts), AllowOtherCluster: true}).(Restored); ok {
		sim.acceptedOutput = maps.Clone(sim.outputAtBackup)
		if got.LeftOut != 0 || sim.primary.store.state.unfinished.Len() != 0 {
			sim.t.Fatalf("restore = %+v with %d unfinished runs, want none left out or unfinished",
				got, sim.primary.store.state.unfinished.Len())
		}
	}
}

// arbitraryCommand returns a command of a random type, usually with extreme or invalid values in its fields.
func (sim *simulation) arbitraryCommand() Command {
	c := commandFactories[Code(1+sim.intn(int(NewestCode), "code"))]()
	switch c.Code() {
	case CodeApplyConfig, CodeBeginEpoch:
		// These would make the rest of the simulation useless. TestApplySurvivesArbitraryCommands covers them.
		return &Retain{Round: math.MaxUint64}
	case CodeClaimRuns:
		c = &ClaimRuns{
			Claims: []model.Claim{{Job: "a", Tick: math.MaxInt64, LastTick: math.MinInt64, Count: math.MaxUint64}},
		}
	case CodePullMarks, CodeStartRun, CodeReport, CodePutDefinitions, CodeCompactOutput, CodePackOutput:
		return c
	}
	sim.fillArbitrary(reflect.ValueOf(c).Elem(), 0)
	return c
}

func (sim *simulation) fillArbitrary(v reflect.Value, depth int) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name != "_" {
				sim.fillArbitrary(v.Field(i), depth)
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte(pick(sim, "bytes", "", "null", "{}", "\xff")))
			return
		}
		for range sim.intn(3, "elements") {
			e := reflect.New(v.Type().Elem()).Elem()
			sim.fillArbitrary(e, depth+1)
			v.Set(reflect.Append(v, e))
		}
	case reflect.Map:
		if sim.chance(20, "map") {
			v.Set(reflect.ValueOf(map[string]string{"a": pick(sim, "value", "", "1", "\xff")}))
		}
	case reflect.Array:
		v.Index(0).SetUint(uint64(sim.intn(3, "array")))
	case reflect.String:
		v.SetString(pick(sim, "string", "", "a", "m1", "1", "\xff"))
	case reflect.Bool:
		v.SetBool(sim.chance(50, "bool"))
	case reflect.Int, reflect.Int64:
		v.SetInt(pick(sim, "int", int64(0), 1, 2, -1, math.MaxInt64, math.MinInt64))
	case reflect.Uint64, reflect.Uint32:
		n := pick(sim, "uint", uint64(0), 1, 2, 3, math.MaxUint64, 1<<32)
		if v.Kind() == reflect.Uint32 {
			n = uint64(uint32(n))
		}
		v.SetUint(n)
	case reflect.Uint8:
		v.SetUint(uint64(sim.intn(13, "uint8")))
	default:
		sim.t.Fatalf("cannot generate an arbitrary value of type %s", v.Type())
	}
}
