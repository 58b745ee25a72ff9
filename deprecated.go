package saltpeter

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
