"""The S3 server that holds the archive and the backups."""

import secrets
from pathlib import Path

from minio import Minio
from minio.error import MinioException
from urllib3.exceptions import HTTPError
from weirkit import Process, until

from soak.documents import S3_ADDRESS
from soak.kube import SCRIPTS, TIMEOUT_SECONDS

BUCKETS = ("archive", "backups")


class Storage(Process):
    def __init__(self, data: Path, log: Path) -> None:
        name, key = "soak", secrets.token_hex()
        data.mkdir()
        super().__init__(log, [SCRIPTS / "seaweedfs", data], {"AWS_ACCESS_KEY_ID": name, "AWS_SECRET_ACCESS_KEY": key})
        self.secret = {"accessKeyId": name, "secretAccessKey": key}
        self._client = Minio(S3_ADDRESS, access_key=name, secret_key=key, secure=False, region="us-east-1")

    def create_buckets(self) -> None:
        def create() -> bool:
            self.check()
            for bucket in BUCKETS:
                if not self._client.bucket_exists(bucket):
                    self._client.make_bucket(bucket)
            return True

        until("the buckets exist", create, (HTTPError, MinioException), pause=1, timeout=TIMEOUT_SECONDS)

    def size(self, bucket: str) -> int:
        return sum(it.size or 0 for it in self._client.list_objects(bucket, recursive=True))
