package health

// RenamedAside starts the warning of a database whose replica has displaced a file that is not in the quarantine.
const RenamedAside = "another file was in the replica's way and could not be quarantined"
