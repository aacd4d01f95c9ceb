"""The servers, clients and checks that the scenarios and the benchmark share."""
