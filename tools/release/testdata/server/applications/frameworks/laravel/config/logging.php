<?php
return ['default' => 'syslog', 'channels' => ['syslog' => ['driver' => 'syslog']]];
