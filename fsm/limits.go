package fsm

// StorageLevel is the format level from which the state bounds what it keeps of deleted records.
const StorageLevel = 4
