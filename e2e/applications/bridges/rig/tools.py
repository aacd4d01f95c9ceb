"""The programs that `install` provides."""

import os
from pathlib import Path

TOOLS = Path(os.environ["BRIDGE_TOOLS"])
JAVA = ["java", "-Xmx768m", "-XX:+UseSerialGC", "-Djava.net.preferIPv4Stack=true"]
