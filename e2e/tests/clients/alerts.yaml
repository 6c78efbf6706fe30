# Cases for `promtool test rules`, which alerts.rs runs.
#   series         "SOURCES metric{labels} VALUES". The sources are ordinals of brokers, `operator` for its series
#                  about the cluster, or `replica` for its own. Values are in promtool's notation, one a minute.
#   minute         when the alerts are checked
#   fires, quiet   alerts that fire exactly once then, and alerts that don't fire
#   lifetime_days  tls.leafLifetime, 90 by default. Time begins at 0, and a day has 86400 seconds.

- name: a healthy cluster
  series:
    - &three 0,1,2 raft_members{part="voter"} 3x30
    - &leader 0 raft_role{role="leader"} 1x30
    - &followers 1,2 raft_role{role="follower"} 1x30
    - &linked 0,1,2 peer_links{direction="dialled"} 2x30
    - 0,1,2 raft_hears_leader{} 1x30
    - replica leader{} 1x30
  minute: 20
  quiet: [MqttNoQuorum, MqttNoLeader, MqttVoterMissing, MqttOperatorDown]
- name: a single broker
  series: [*leader, '0 raft_members{part="voter"} 1x30', '0 peer_links{direction="dialled"} 0x30']
  minute: 20
  quiet: [MqttNoQuorum, MqttVoterMissing]
- name: all brokers and the operator are gone, and only the cluster fleet-1 is left
  series: ['1-0 raft_hears_leader{} 1x30']
  minute: 20
  fires: [MqttNoQuorum, MqttOperatorDown]
  quiet: [MqttNoLeader, MqttVoterMissing]
- name: one voter and two learners are left
  series: [*three, *leader, *linked, '1,2 raft_role{role="learner"} 1x30', '0,1,2 raft_hears_leader{} 0x30']
  minute: 2
  fires: [MqttNoQuorum]
  quiet: [MqttNoLeader]
- name: all voters run and none reaches another
  series: [*three, *leader, *followers, '0,1,2 peer_links{direction="dialled"} 0x30']
  minute: 2
  fires: [MqttNoQuorum]
- name: a hibernated cluster
  series: ['operator cluster_condition{condition="PolicyInSync",status="False",reason="Hibernated"} 1x30']
  minute: 20
  quiet: [MqttNoQuorum, MqttNoLeader, MqttVoterMissing, MqttRightsNotEnforced]
- name: only the scrape is broken
  series: ['operator cluster_condition{condition="QuorumHealthy",status="True"} 1x30']
  minute: 20
  fires: [MqttVoterMissing]
  quiet: [MqttNoQuorum]
- name: a voter stays away
  series: [*three, *leader, *linked, '1 raft_role{role="follower"} 1x30']
  minute: 11
  fires: [MqttVoterMissing]
  quiet: [MqttNoQuorum]
- name: a voter restarts
  series: [*three, *leader, *linked, '1 raft_role{role="follower"} 1x30', '2 raft_role{role="follower"} 1x10 stale']
  minute: 15
  quiet: [MqttVoterMissing]
- name: the known leader is silent
  series: [*three, *leader, *followers, *linked, '0,1,2 raft_has_leader{} 1x30', '0,1,2 raft_hears_leader{} 0x30']
  minute: 2
  fires: [MqttNoLeader]
  quiet: [MqttNoQuorum]
- name: an election
  series: [*three, *followers, *linked, '0,1,2 raft_hears_leader{} 1 1 0']
  minute: 2
  quiet: [MqttNoLeader]
- name: no replica of the operator takes the lease
  series: ['replica leader{} 0x30']
  minute: 6
  fires: [MqttOperatorDown]

- name: 31 days are left, and there is no peer certificate
  series:
    - 0 certificate_not_after_seconds{certificate="server"} 2678400x70
    - 0 certificate_not_after_seconds{certificate="peer"} 0x70
  minute: 65
  quiet: &certificates [MqttCertificateNotRenewed, MqttCertificateExpiring, MqttCertificateAboutToExpire]
- name: 30 days are left
  series: ['0,1,2 certificate_not_after_seconds{certificate="server"} 2592000x70']
  minute: 65
  fires: [MqttCertificateNotRenewed]
  quiet: [MqttCertificateExpiring, MqttCertificateAboutToExpire]
- name: 14 days are left
  series: ['0 certificate_not_after_seconds{certificate="peer"} 1209600x70']
  minute: 65
  fires: [MqttCertificateExpiring]
  quiet: [MqttCertificateNotRenewed, MqttCertificateAboutToExpire]
- name: 7 days are left
  series: &week ['0 certificate_not_after_seconds{certificate="server"} 604800x70']
  minute: 65
  fires: [MqttCertificateAboutToExpire]
  quiet: [MqttCertificateNotRenewed, MqttCertificateExpiring]
- {name: 7 of 18 days are left, lifetime_days: 18, series: *week, minute: 65, quiet: *certificates}
- {name: 7 of 24 days are left, lifetime_days: 24, series: *week, minute: 65, fires: [MqttCertificateNotRenewed]}
- name: the authority has 14 days left, however short its leaves live
  lifetime_days: 1
  series: ['operator certificates_expiring{certificate="authority",days="14",secret="own-ca",entry="peer.crt"} 1x10']
  minute: 5
  fires: [MqttCertificateExpiring]
  quiet: [MqttCertificateNotRenewed, MqttCertificateAboutToExpire]
- name: a short-lived certificate of a sink and a short-lived authority are renewed on time
  series:
    - operator certificate_not_after_seconds{certificate="integration"} 86400x70
    - operator certificate_not_after_seconds{certificate="authority"} 604800x70
  minute: 65
  quiet: *certificates
- name: the CA of a source has 30 days left, and the certificates of many users have expired
  series:
    - operator certificates_expiring{certificate="given",days="30",secret="factory-ca",entry="ca.crt"} 1x70
    - operator certificates_expiring{certificate="user",days="7"} 20000x70
    - operator certificates_expiring{certificate="user",days="0"} 5000x70
  minute: 65
  fires: [MqttCertificateNotRenewed, MqttCertificateAboutToExpire]
  quiet: [MqttCertificateExpiring]
- name: the operator and the brokers report the same certificate
  series:
    - operator certificates_expiring{certificate="server",days="7",secret="fleet-server",entry="tls.crt"} 1x10
    - 0,1,2 certificate_not_after_seconds{certificate="server"} 604800x10
  minute: 5
  fires: [MqttCertificateAboutToExpire]

- name: a volume of 10000 bytes will be full in six hours
  series: ['0 disk_free_bytes{} 4000-10x60', '0 disk_low{} 0x60']
  minute: 40
  fires: [MqttDiskFilling]
  quiet: [MqttDiskFull]
- name: one volume fills slowly, one stays as it is, and one is nearly empty
  series: ['0 disk_free_bytes{} 4000-1x60', '1 disk_free_bytes{} 1000x60', '2 disk_free_bytes{} 9900-20x60']
  minute: 40
  quiet: [MqttDiskFilling]
- {name: a full disk, series: ['0 disk_low{} 1x5'], minute: 2, fires: [MqttDiskFull]}
- {name: a busy cluster thread, series: ['0 cluster_turn_seconds_sum{} 0+54x20'], minute: 18, fires: [MqttClusterThreadBusy]}
- {name: a half-idle cluster thread, series: ['0 cluster_turn_seconds_sum{} 0+30x20'], minute: 18, quiet: [MqttClusterThreadBusy]}
- {name: a hung disk, series: ['0 disk_hung{} 1x5'], minute: 2, fires: [MqttDiskHung]}
- {name: a brief disk stall, series: ['0 disk_hung{} 1 0x4'], minute: 2, quiet: [MqttDiskHung]}
- name: a repair completes quickly
  series: ['0 storage_repairs{state="repairing"} 1 0x9', '0 storage_repairs{state="repaired"} 0 1x9', '0 storage_repairs{state="lost"} 0x9', '0 clock_skewed{} 1 0x9']
  minute: 7
  fires: [MqttStorageRepaired]
  quiet: [MqttStorageDamaged, MqttDataLost, MqttClockSkew]
- name: a stalled repair, a loss and a wrong clock
  series: ['0 storage_repairs{state="repairing"} 1x9', '0 storage_repairs{state="repaired"} 0x9', '1 storage_repairs{state="lost"} 1x9', '2 clock_skewed{} 1x9']
  minute: 7
  fires: [MqttStorageDamaged, MqttDataLost, MqttClockSkew]
  quiet: [MqttStorageRepaired]

- name: a queue overflows once
  series: ['0,1 messages_dropped_total{reason="queue_full"} 0 0 1x30']
  minute: 8
  fires: [MqttMessagesDropped]
- name: a consumer stays too slow
  series: ['0 messages_dropped_total{reason="slow_consumer"} 0+9x30']
  minute: 8
  fires: [MqttMessagesDropped]
- name: a peer stays too slow
  series: ['0 forward_batches_dropped_total{reason="slow_peer"} 0+9x30']
  minute: 8
  fires: [MqttMessagesDropped]
- name: intended drops, a burst of QoS 0, and a restart
  series:
    - 0 messages_dropped_total{reason="publish_denied"} 0+9x30
    - 0 messages_dropped_total{reason="expired"} 0+9x30
    - 0 messages_dropped_total{reason="slow_consumer"} 0 0 9x30
    - 0 forward_batches_dropped_total{reason="no_link"} 0 0 9x30
  minute: 8
  quiet: [MqttMessagesDropped]
- name: a link closes every ten seconds
  series: ['0 peer_links_closed_total{} 0+6x30']
  minute: 8
  fires: [MqttLinkUnstable]
- name: a link stays down
  series: ['operator cluster_condition{condition="LinksStable",status="False",reason="LinkDown"} 1x30']
  minute: 8
  fires: [MqttLinkUnstable]
- name: a rollout closes each link once
  series: ['0 peer_links_closed_total{} 0+1x6 6x24']
  minute: 8
  quiet: [MqttLinkUnstable]
- name: a session's queue grows, and is not full yet
  series: ['0,1,2 durable_queue_used_percent{limit="session"} 0+5x30']
  minute: 13
  fires: [MqttSessionQueueFilling]
- name: a clean session's queue is filling
  series: ['0,1,2 durable_queue_used_percent{limit="session"} 0x30', '1 memory_queue_used_percent{limit="session"} 60x30']
  minute: 13
  fires: [MqttSessionQueueFilling]
- name: all queues are less than half full
  series: ['0,1,2 durable_queue_used_percent{limit="session"} 40x30']
  minute: 13
  quiet: [MqttSessionQueueFilling]
- name: a connected client acknowledges nothing
  series: ['0,1,2 durable_queue_age_seconds{client="connected"} 0+60x30']
  minute: 17
  fires: [MqttQueueAging]
- name: one device sleeps, and one is a little behind
  series: ['0 durable_queue_age_seconds{client="away"} 0+60x30', '0 durable_queue_age_seconds{client="connected"} 90x30']
  minute: 25
  quiet: [MqttQueueAging]

- name: the policy does not arrive, for changing reasons
  series:
    - operator cluster_condition{condition="PolicyInSync",status="False",reason="Propagating"} 1x2 stale
    - operator cluster_condition{condition="PolicyInSync",status="False",reason="PolicyNotApplied"} _x3 1x9
  minute: 6
  fires: [MqttRightsNotEnforced]
- name: a broker serves clients with an old policy
  series: ['0 policy_behind{} 1x9', '0 clients_connected{} 4x9']
  minute: 6
  fires: [MqttRightsNotEnforced]
- name: nobody is served with an old policy
  series:
    - operator cluster_condition{condition="PolicyInSync",status="False",reason="NoBrokerServes"} 1x9
    - 0 policy_behind{} 1x9
    - 0 clients_connected{} 0x9
  minute: 6
  quiet: [MqttRightsNotEnforced]
- name: a restarted broker does not become ready
  series: ['operator cluster_condition{condition="Upgrading",status="True",reason="BrokerNotReady"} 1x9']
  minute: 6
  fires: [MqttRolloutStopped]
- name: a version was taken back
  series: ['operator cluster_condition{condition="Reverted",status="True",reason="BrokerNotReady"} 1x9']
  minute: 6
  fires: [MqttRolloutStopped]
- name: rollouts that wait on purpose
  series:
    - operator cluster_condition{condition="Upgrading",status="True",reason="Paused"} 1x9
    - operator cluster_condition{condition="Upgrading",status="True",reason="WindowClosed"} 1x9
    - operator cluster_condition{condition="Upgrading",status="True",reason="OtherClustersFirst"} 1x9
    - operator cluster_condition{condition="Reverted",status="False"} 1x9
  minute: 6
  quiet: [MqttRolloutStopped]

- name: a rotation is held, also across a restart of the operator
  series: ['operator rotation_waiting{} 1x30 stale _x2 1x40']
  minute: 62
  fires: [MqttRotationHeld]
- name: a rotation takes ten minutes
  series: ['operator rotation_waiting{} 1x10 0x60']
  minute: 62
  quiet: [MqttRotationHeld]

- name: a backup keeps failing, also across a restart of the operator
  series: ['operator failing_backups{} 1x30 stale _ 1x40']
  minute: 61
  fires: [MqttBackupFailing]
- name: a retry succeeds, and a later backup has only just failed
  series: ['operator failing_backups{} 1x30 0x20 1x20']
  minute: 65
  quiet: [MqttBackupFailing]

- name: a source fails on two brokers
  series: ['0,1 identity_breaker_open{source="db"} 1x9', '0,1 identity_failures_total{source="db"} 5+5x9']
  minute: 4
  fires: [MqttIdentitySourceDown]
- name: nobody has asked the source since its outage
  series: ['0 identity_breaker_open{source="db"} 1x20', '0 identity_failures_total{source="db"} 0 5x19']
  minute: 10
  quiet: [MqttIdentitySourceDown]

- name: the server of a revocation list is down, and the list is still current
  series:
    - 0,1 revocation_check_failing{check="list",scope="source factory"} 1x40
    - 0,1 revocation_check_stale{check="list",scope="source factory"} 0x40
  minute: 31
  fires: [MqttRevocationNotRefreshed]
  quiet: [MqttRevocationStale]
- name: the list has run out on one broker
  series:
    - 0,1 revocation_check_failing{check="list",scope="source factory"} 1x40
    - 0 revocation_check_stale{check="list",scope="source factory"} 0x40
    - 1 revocation_check_stale{check="list",scope="source factory"} 0x24 1x15
  minute: 31
  fires: [MqttRevocationStale]
  quiet: [MqttRevocationNotRefreshed]
- name: a new broker needs two minutes for its first list
  series:
    - 0 revocation_check_failing{check="list",scope="source factory"} 1 1 0x38
    - 0 revocation_check_stale{check="list",scope="source factory"} 1 1 0x38
  minute: 6
  quiet: [MqttRevocationStale, MqttRevocationNotRefreshed]

- name: one broker can't reach a target, and small messages pile up
  series:
    - 0 integration_up{kind="rule",name="hot"} 0x9
    - 1 integration_up{kind="rule",name="hot"} 1x9
    - 0,1 integration_queue_messages{kind="rule",name="hot"} 60x9
    - 0,1 integration_queue_messages_max{kind="rule",name="hot"} 100x9
    - 0,1 integration_dropped_total{kind="rule",name="hot"} 0x9
  minute: 6
  fires: [MqttIntegrationDown, MqttIntegrationQueueFilling]
  quiet: [MqttIntegrationDropping]
- name: large messages fill a queue, and one is dropped
  series:
    - 0,1 integration_queue_messages{kind="rule",name="hot"} 2x9
    - 0,1 integration_queue_messages_max{kind="rule",name="hot"} 100x9
    - 0,1 integration_queue_bytes{kind="rule",name="hot"} 99x9
    - 0,1 integration_queue_bytes_max{kind="rule",name="hot"} 100x9
    - 0,1 integration_dropped_total{kind="rule",name="hot"} 0 0 1x7
  minute: 6
  fires: [MqttIntegrationQueueFilling, MqttIntegrationDropping]
- name: dead letters overflow
  series:
    - 0,1 integration_dead_letters{kind="rule",name="hot"} 9x9
    - 0,1 integration_dead_letters_dropped_total{kind="rule",name="hot"} 0+1x9
  minute: 6
  fires: [MqttDeadLetters, MqttIntegrationDropping]
- name: a short outage, replayed dead letters, and a restarted broker that counts old drops again
  series:
    - 0,1 integration_up{kind="rule",name="hot"} 1x3 0x5
    - 0,1 integration_queue_messages{kind="rule",name="hot"} 40x9
    - 0,1 integration_queue_messages_max{kind="rule",name="hot"} 100x9
    - 0,1 integration_dead_letters{kind="rule",name="hot"} 9x3 0x5
    - 0 integration_dropped_total{kind="rule",name="hot"} 7x9
    - 1 integration_dropped_total{kind="rule",name="hot"} 7 7 0 7x6
  minute: 6
  quiet: [MqttIntegrationDown, MqttIntegrationQueueFilling, MqttIntegrationDropping, MqttDeadLetters]

- name: one broker's devices keep failing a schema
  series:
    - 0 schema_failed_total{schema="telemetry"} 0+3x20
    - 1 schema_failed_total{schema="telemetry"} 0x20
    - 0,1 schema_up{schema="telemetry"} 1x20
  minute: 12
  fires: [MqttSchemaFailures]
  quiet: [MqttSchemaBroken]
- name: one broker can't compile a schema, and failures have ended
  series:
    - 0,1 schema_failed_total{schema="telemetry"} 0 5 9x18
    - 0 schema_up{schema="telemetry"} 0x20
    - 1 schema_up{schema="telemetry"} 1x20
  minute: 12
  fires: [MqttSchemaBroken]
  quiet: [MqttSchemaFailures]

- name: some calls of an extension keep failing on one broker
  series:
    - 0 extension_failures_total{extension="modbus"} 0+3x20
    - 1 extension_failures_total{extension="modbus"} 0x20
    - 0,1 extension_up{extension="modbus"} 1x20
  minute: 12
  fires: [MqttExtensionFailures]
  quiet: [MqttExtensionDown]
- name: one broker can't load an extension, and failures have ended
  series:
    - 0,1 extension_failures_total{extension="modbus"} 0 5 9x18
    - 0 extension_up{extension="modbus"} 0x20
    - 1 extension_up{extension="modbus"} 1x20
  minute: 12
  fires: [MqttExtensionDown]
  quiet: [MqttExtensionFailures]

- name: a group falls behind, gives up and is overtaken, in a full stream with a damaged chunk
  series:
    - 0,1 stream_group_lag_seconds{stream="plant",group="billing"} 0+60x20
    - 0,1 stream_group_lag_seconds{stream="plant",group="archive"} 2x20
    - 0,1 stream_group_given_up_total{stream="plant",group="billing"} 0x10 1x9
    - 0,1 stream_group_missed_total{stream="plant",group="billing"} 0x10 500x9
    - 0,1 stream_refused_total{stream="plant"} 0+3x20
    - 0 stream_chunks_damaged{} 1x20
    - 1 stream_chunks_damaged{} 0x20
  minute: 17
  fires: &streams
    [MqttStreamGroupLagging, MqttStreamGroupGivingUp, MqttStreamGroupOvertaken, MqttStreamRefusing, MqttStreamDamaged]
- name: a group was just rewound, a chunk is being fetched, and a restarted broker counts old losses again
  series:
    - 0,1 stream_group_lag_seconds{stream="plant",group="billing"} 0x13 9000x6
    - 0 stream_group_given_up_total{stream="plant",group="billing"} 7x20
    - 1 stream_group_given_up_total{stream="plant",group="billing"} 7x10 0 7x8
    - 0,1 stream_group_missed_total{stream="plant",group="billing"} 500x20
    - 0,1 stream_refused_total{stream="plant"} 0 5 9x18
    - 0 stream_chunks_damaged{} 0x15 1x4
  minute: 17
  quiet: *streams
- name: one rule is slower than its stream, and another catches up
  series:
    - 0,1 integration_stream_lag_messages{kind="rule",name="slow"} 0+2000x20
    - 0,1 integration_stream_lag_messages{kind="rule",name="fill"} 900000-2000x20
  minute: 19
  fires: [MqttStreamRuleLagging]
- name: a rule was set back once
  series: ['0,1 integration_stream_lag_messages{kind="rule",name="fill"} 0 0 900000-2000x18']
  minute: 19
  quiet: [MqttStreamRuleLagging]
