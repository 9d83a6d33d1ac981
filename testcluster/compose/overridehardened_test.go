package compose

// hardening holds settings of a compose.yml that the override file must counteract.
const hardening = `    init: true
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER, SETUID, SETGID]
`

// withDaemon adds a daemon to the image, which needs 7 s to stop, and a health check with a timeout that no check can meet.
const withDaemon = `HEALTHCHECK --timeout=1ms CMD true
RUN echo 'trap "sleep 7; touch /data/finished; exit" TERM; while sleep 0.1; do :; done' > /daemon.sh
RUN sed -i 's|^exec|(setsid gosu 1000 sh /daemon.sh \&); exec|' /entrypoint.sh`

// In a hardened container, the application and its daemon stop with the primary's role, and get Docker's usual time for that.
func (s *imageSite) testHardened() {
	first := s.hosts[0]
	first.edit("compose.yml", "    ports:\n", hardening+"    ports:\n")
	first.edit("compose.yml", exampleImage+":1", exampleImage+":2")
	s.publishUpgrade(withDaemon)
	s.startFailover()
	s.addTwoHosts()

	const daemonHasFinished = "rm data/finished"
	s.switchTo(s.hosts[1])
	first.sh(daemonHasFinished)
	s.switchTo(first)
	first.sh("docker compose stop")
	first.sh(daemonHasFinished)
	first.sh(`test "$(docker inspect --format '{{.State.ExitCode}}' site-app-1)" = 0`)
	s.client.check("a stop of the primary", s.hosts[1:]...)
}
