//! The table of checks.

use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Work has stopped, or one more failure would stop it.
    Critical,
    Warning,
}

macro_rules! checks {
    ($($name:ident $severity:ident $runbook:literal $remedy:literal;)*) => {
        /// Within one severity, a cause comes before its effects.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
        pub enum Check {
            $($name,)*
        }

        impl Check {
            pub const ALL: &[Check] = &[$(Check::$name,)*];

            pub(crate) fn severity(self) -> Severity {
                match self {
                    $(Check::$name => Severity::$severity,)*
                }
            }

            pub fn runbook(self) -> &'static str {
                match self {
                    $(Check::$name => concat!("docs/on-call/troubleshooting.md#", $runbook),)*
                }
            }

            pub(crate) fn remedy(self) -> &'static str {
                match self {
                    $(Check::$name => $remedy,)*
                }
            }
        }
    };
}

checks! {
    BrokerCannotRun Critical "weirbrokermissing" "Correct what its pod's status reports. Keep its volume.";
    ClusterUnavailable Critical "weirclusterunavailable" "Start the brokers with their volumes, or correct the address. Delete no volume.";
    DiskNotWorking Critical "weirdisknotworking" "Restart the broker on a working volume, and stop no other broker meanwhile.";
    DiskFull Critical "weirdiskfull" "Enlarge the volume (storage.size). Otherwise delete messages that you no longer need.";
    BrokerMissing Critical "weirbrokermissing" "Restart the broker with its volume, or repair its network. Stop no other broker meanwhile.";
    BrokerRestarting Critical "weirbrokerrestarting" "Read the end of its previous log. If it was killed, raise its memory limit.";
    RouteDown Critical "weirroutedown" "Repair the network between the brokers, and look for TLS errors in their logs.";
    StoreNotServing Critical "weirstorenotserving" "Keep its volume, and stop no other broker meanwhile.";
    NoQuorum Critical "weirnoquorum" "Bring back a majority of the replicas with their volumes. Delete no volume.";
    ReplicasDiffer Critical "weirreplicasdiffer" "Start all brokers of the stream. If no majority agrees, let the replica that you trust lead, and add replicas.";
    StreamOffline Critical "weirbrokerunhealthy" "Look for I/O errors in the broker's log. A replicated stream is rebuilt; restore any other from a backup.";
    BrokerUnhealthy Critical "weirbrokerunhealthy" "Read the broker's log.";
    ArchiveObjectsLost Critical "weirarchiveobjectslost" "Put the objects back or restore a backup. Otherwise approve the loss.";
    Expired Critical "weircertificateexpiry" "Renew it.";
    StoreFull Critical "weirstorenearlyfull" "Raise max_file_store or max_memory_store. Otherwise delete messages that you no longer need.";
    QuotaFull Critical "weirquotanearlyfull" "Raise the account's limit. Otherwise free what it no longer needs.";
    MqttBacklogFull Critical "weirmqttbackloghigh" "Find the sessions that hold most with weir mqtt-session list, and bring their devices back or raise max_backlog_bytes. Delete the sessions of retired devices.";
    DiskSlow Warning "weirdiskslow" "Move the broker to a faster volume or node, or reduce the writes.";
    ArchiveSuspended Warning "weirarchivesuspended" "Restore access to the archive before the volume fills. Approve a change only if the evidence names one.";
    DataSetAside Warning "weirdatasetaside" "Export what you need with weir set-aside. Then delete it.";
    GatewayDown Warning "weirgatewaydown" "Check the gateway's addresses, credentials and CA on both sides.";
    LeafnodeRemoteDown Warning "weirleafnoderemotedown" "Check the remote's URL, credentials and CA.";
    LoginsFailing Warning "weirloginsfailing" "Give the client current credentials, and restart it.";
    PermissionsDenied Warning "weirpermissionsdenied" "Widen the user's permissions, and have the client reconnect with its new credentials.";
    SlowSubscriber Warning "weirslowconsumers" "Restart the client or make it read faster, or use a queue group or a pull consumer.";
    HeavyTenant Warning "weirbackpressure" "Set rateLimits in the Account, or slow its publishers down.";
    StreamFull Warning "weirworkrefused" "Raise its limits, or consume its messages.";
    WorkRefused Warning "weirworkrefused" "Raise the limit.";
    DeadLettersBlocked Warning "weirdeadlettersblocked" "Create the dead-letter stream, let it accept this origin, or raise its limits.";
    KeysBlocked Warning "weirkeysblocked" "Fix the worker, then run weir release STREAM CONSUMER --all --retry.";
    DeliveryHeldBack Warning "weirdeliveryheldback" "Add workers, or raise the limit that the evidence names.";
    ConsumerStalled Warning "weirconsumerstalled" "Start or restart its workers, and check that they may publish to $JS.ACK.>.";
    PoisonMessage Warning "weirpoisonmessage" "Fix the worker, and give the consumer a dead-letter stream.";
    MessagesAbandoned Warning "weirmessagesabandoned" "Fix the workers, add a dead-letter stream, and publish the abandoned messages again.";
    OriginFailing Warning "weiroriginfailing" "Make the origin exist and be reachable, or correct the stream's mirror or source.";
    OriginGap Warning "weirorigingap" "Restore the range from a backup if you need it, then set the stream's metadata key weir.clear-gaps.";
    OriginLagging Warning "weiroriginlagging" "Check the link's bandwidth and the copy's limits.";
    NamespaceUnreconciled Warning "weirnamespaceunreconciled" "Run helm upgrade to restore the operator's Role there. If the namespace is gone for good, remove it from watchNamespaces.";
    OperatorAbsent Warning "weiroperatorabsent" "Scale the operator's Deployment up, or correct what its pods and logs report.";
    BridgeDown Warning "weirbridgedown" "Read the bridge's log.";
    BridgeGap Warning "weirbridgegap" "Have the missing range sent again.";
    ResourceStalled Warning "weirresourcestalled" "Do what the message says.";
    ResourceNotReady Warning "weirreconciliationsfail" "Read its conditions and Events.";
    BackupOverdue Warning "weirbackupoverdue" "Check the conditions of its latest Backup.";
    BackupUnverified Warning "weirbackupunverified" "Check the conditions of its latest Backup.";
    ReplicaLag Warning "weirreplicalag" "Start the replica's broker, or check its disk, CPU and network.";
    UnderReplicated Warning "weirstreamsunderreplicated" "Read cluster.desired.status in the streams' info.";
    VolumeNearlyFull Warning "weirvolumenearlyfull" "Enlarge the volume (storage.size). Otherwise delete messages that you no longer need.";
    StoreNearlyFull Warning "weirstorenearlyfull" "Raise max_file_store or max_memory_store. Otherwise delete messages that you no longer need.";
    MemoryNearlyFull Warning "weirmemorynearlyfull" "Raise the brokers' memory limit. Otherwise delete unused streams and consumers.";
    FilesNearlyExhausted Warning "weirworkrefused" "Look for leaked connections, or raise the broker's limit on open files.";
    QuotaNearlyFull Warning "weirquotanearlyfull" "Raise the account's limit. Otherwise free what it no longer needs.";
    MqttBacklogHigh Warning "weirmqttbackloghigh" "Find the sessions that hold most with weir mqtt-session list, and bring their devices back or raise max_backlog_bytes. Delete the sessions of retired devices.";
    ExpiresSoon Warning "weircertificateexpiry" "Renew it.";
    TlsAwaitsApproval Warning "safeguards" "Prepare the clients for TLS, then annotate the Cluster with weir.dev/approve=enable-tls. To keep a listener as it is, set plaintext: true on it.";
    SharedInboxes Warning "safeguards" "Give each restricted user an inbox prefix of its own, and allow only that instead of _INBOX.>.";
    NoBackup Warning "safeguards" "Add a ScheduledBackup with clusterRef, unless you back it up in another way.";
    NoAlerts Warning "safeguards" "Set the Helm value monitoring.prometheusRule.enabled, or load the chart's alerts.yaml into your monitoring.";
    ZoneRisk Warning "safeguards" "Run the brokers in three zones, on nodes with the label topology.kubernetes.io/zone.";
}

impl Check {
    /// The checks whose findings explain this one. While any of them has a finding, this check only repeats it.
    pub(crate) fn causes(self) -> &'static [Check] {
        use Check::*;
        match self {
            ReplicaLag | UnderReplicated => &[
                BrokerCannotRun,
                BrokerMissing,
                RouteDown,
                DiskNotWorking,
                DiskFull,
                StoreNotServing,
            ],
            ClusterUnavailable => &[BrokerCannotRun],
            ResourceNotReady => &[
                BrokerCannotRun,
                ClusterUnavailable,
                BrokerMissing,
                StoreNotServing,
                NoQuorum,
                OperatorAbsent,
            ],
            _ => &[],
        }
    }
}
