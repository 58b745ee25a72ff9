package server

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// Without this test, a new field of a job would be stale in lists until the job is next due.
func TestJobCacheKeyCoversEveryField(t *testing.T) {
	notInJSON := []string{
		"DecidedThrough", "FailureStreak", "LastSuccessMillis", "LastDurationMillis", "LastUnsuccessfulRun", "Unsteady",
		"HistoryTrimmed",
	}
	inContext := []string{"Problems"}
	now := time.Now()
	emptyKey := newJobCacheKey(&model.JobStatus{}, &summary.JobContext{}, now)

	for field := range reflect.TypeFor[model.JobStatus]().Fields() {
		var status model.JobStatus
		setNonZero(reflect.ValueOf(&status).Elem().FieldByIndex(field.Index))
		isExempt := slices.Contains(notInJSON, field.Name) || slices.Contains(inContext, field.Name)
		if !isExempt && newJobCacheKey(&status, &summary.JobContext{}, now) == emptyKey {
			t.Errorf("JobStatus.%s is not in jobCacheKey; add it there, or to notInJSON", field.Name)
		}
	}
	for field := range reflect.TypeFor[summary.JobContext]().Fields() {
		var context summary.JobContext
		setNonZero(reflect.ValueOf(&context).Elem().FieldByIndex(field.Index))
		if newJobCacheKey(&model.JobStatus{}, &context, now) == emptyKey {
			t.Errorf("JobContext.%s is not in jobCacheKey", field.Name)
		}
	}
}

func TestAPIShowsEveryJobField(t *testing.T) {
	notShown := []string{
		"Lockfile", "WaitForChildren", "OneOff", "WrapperPath", "WrapperLogLevel", "WrapperLogDir", "ServerHost",
		"AsWritten", "Source", // only for a single job
	}
	now := time.Now()
	convert := func(job *model.Job) api.Job { return summary.JobOf(&model.JobStatus{Job: job}, now, 0) }

	for field := range reflect.TypeFor[model.Job]().Fields() {
		var job model.Job
		setNonZero(reflect.ValueOf(&job).Elem().FieldByIndex(field.Index))
		if !slices.Contains(notShown, field.Name) && reflect.DeepEqual(convert(&job), convert(&model.Job{})) {
			t.Errorf("Job.%s doesn't reach the API; copy it in summary.JobOf, or add it to notShown", field.Name)
		}
	}
}

func setNonZero(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		setNonZero(v.Elem())
	case kind == reflect.Struct:
		setNonZero(v.Field(0))
	case kind == reflect.Array:
		setNonZero(v.Index(0))
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case kind == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	case kind == reflect.String:
		v.SetString("x")
	case kind == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(1)
	default:
		v.SetUint(1)
	}
}
