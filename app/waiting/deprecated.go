package waiting

import "context"

// Desk is the former name of [LocalRegistry].
//
// Deprecated: Use [LocalRegistry].
type Desk = LocalRegistry

// DeskOptions is the former name of [LocalRegistryOptions].
//
// Deprecated: Use [LocalRegistryOptions].
type DeskOptions = LocalRegistryOptions

// NewDesk is the former name of [NewLocalRegistry].
//
// Deprecated: Use [NewLocalRegistry].
func NewDesk(o LocalRegistryOptions) *LocalRegistry {
	return NewLocalRegistry(o)
}

// Register is the former name of [LeaderRegistry].
//
// Deprecated: Use [LeaderRegistry].
type Register = LeaderRegistry

// Waits is the former name of [StandbyWrapper].
//
// Deprecated: Use [StandbyWrapper].
type Waits = StandbyWrapper

// Heed is the former name of [UpdateResponse].
//
// Deprecated: Use [UpdateResponse].
type Heed = UpdateResponse

// Handing is the former name of [Dispatch].
//
// Deprecated: Use [Dispatch].
type Handing = Dispatch

// All is the former name of [LocalRegistry.FullUpdate].
//
// Deprecated: Use [LocalRegistry.FullUpdate].
func (r *LocalRegistry) All(struct{}) (StandbyListUpdate, error) {
	return r.FullUpdate(struct{}{})
}

// Hand is the former name of [LocalRegistry.Deliver].
//
// Deprecated: Use [LocalRegistry.Deliver].
func (r *LocalRegistry) Hand(dispatch Dispatch) (missed []uint32, err error) {
	return r.Deliver(dispatch)
}

// Hear is the former name of [LeaderRegistry.HandleUpdate].
//
// Deprecated: Use [LeaderRegistry.HandleUpdate].
func (r *LeaderRegistry) Hear(arg0 context.Context, update StandbyListUpdate) (UpdateResponse, error) {
	return r.HandleUpdate(arg0, update)
}

// Update is the former name of [StandbyListUpdate].
//
// Deprecated: Use [StandbyListUpdate].
type Update = StandbyListUpdate
