package api

// SQLError is the failure of an SQL request, with the HTTP status to respond with. Code is a machine-readable
// reason.
type SQLError struct {
	Status        int // HTTP status code
	Code, Message string
}

// Error returns the message.
func (e *SQLError) Error() string { return e.Message }
